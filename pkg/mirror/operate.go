package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/replica/state/entry"
	nodev1 "github.com/logd-io/logd/internal/wire/node/v1"
	"github.com/logd-io/logd/internal/wire/record"
)

// ErrIncomplete refuses a promotion that may lose records, or that meets one of the obstacles in obstacles.go.
var ErrIncomplete = errors.New("the target is not promoted")

// inspect compares the clusters and changes nothing. peer chooses among the target's sources if the source does not
// respond. In that case inspect returns the error together with a comparison that describes only the target.
func (m *Mirror) inspect(ctx context.Context, peer string) (*comparison, error) {
	target, err := m.target.probe(ctx)
	if err != nil {
		return nil, err
	}
	_, sourceErr := m.source.probe(ctx)
	switch {
	case sourceErr != nil:
		m.source.id = ""
	case peer == "":
		peer = m.source.id
	case peer != m.source.id:
		sourceErr = fmt.Errorf("%s belongs to cluster %s", m.source.address, m.source.id)
	}
	link, err := chooseLink(target, peer, entry.Follow, entry.Promote)
	if _, noSingleSource := chooseLink(target, "", entry.Follow); err != nil && sourceErr == nil && noSingleSource == nil {
		err = fmt.Errorf("%w, which responds at %s; if it has replaced a lost source, status and promote take that source as -cluster", err, m.source.address)
	}
	if err != nil {
		return nil, fmt.Errorf("the target follows %w", err)
	}
	c, err := m.compare(ctx, link)
	return c, errors.Join(sourceErr, err)
}

// chooseLink returns the link to peer, or the only link if peer is empty, among those in the given states. It ignores
// the links of logd topic restore, which no mirror can use.
func chooseLink(d *nodev1.Description, peer string, states ...entry.MirrorOp) (*nodev1.MirrorLink, error) {
	var peers []string
	for _, l := range d.GetLinks() {
		if slices.Contains(states, stateOf(l)) && !l.GetRestore() {
			peers = append(peers, l.GetPeer())
		}
	}
	switch {
	case len(peers) == 0:
		return nil, errors.New("no cluster")
	case peer == "" && len(peers) == 1:
		return linkTo(d, peers[0]), nil
	case slices.Contains(peers, peer):
		return linkTo(d, peer), nil
	case peer == "":
		return nil, fmt.Errorf("the clusters %s: choose one with -cluster", strings.Join(peers, ", "))
	}
	return nil, fmt.Errorf("cluster %s, and not %s", strings.Join(peers, ", "), peer)
}

// statusOf converts the result of inspect or compare to a Status. It fails only if the target has failed.
func statusOf(c *comparison, err error) (Status, error) {
	if c == nil {
		return Status{}, err
	}
	s := c.status()
	if err != nil {
		s.Problems = append(s.Problems, "the source does not respond: "+err.Error())
	}
	return s, nil
}

// Status compares the clusters, with or without a running mirror. If the source does not respond, the status has what
// the target remembers of it; peer then chooses among several sources.
func (m *Mirror) Status(ctx context.Context, peer string) (Status, error) {
	c, err := m.inspect(ctx, peer)
	s, err := statusOf(c, err)
	if err == nil {
		s.Problems = slices.Concat(s.Problems, c.unfollowed(m.cfg.Topics), c.otherSources())
	}
	return m.withLagProblem(s), err
}

// Promote fails over to the target. It catches up, seals the source, copies the rest, and sets the
// target's fence. If a step fails, it returns the status with ErrIncomplete, unless force is set. The topics then
// leave a gap, so that no new record gets the offset of a lost one. It may be retried after any failure.
func (m *Mirror) Promote(ctx context.Context, peer string, force bool) (Status, error) {
	c, sourceErr := m.inspect(ctx, peer)
	if c == nil {
		return Status{}, sourceErr
	}
	if stateOf(c.link) == entry.Promote {
		s, _ := statusOf(c, sourceErr) // c is not nil
		s.Problems = append(s.Problems, c.otherSources()...)
		return s, m.createDeadLetterTopics(ctx, c)
	}
	obstacles := slices.Concat(c.unfollowed(m.cfg.Topics), c.otherSources(), c.otherTargets())
	if obstacles != nil && !force {
		s, _ := statusOf(c, sourceErr) // c is not nil
		return s, fmt.Errorf("%w: %s", ErrIncomplete, strings.Join(obstacles, "\n"))
	}
	drainErr := sourceErr
	if sourceErr == nil {
		drainErr = m.drain(ctx, c.link, force)
	}
	// A promoted target refuses every mirror, so the records that it lacks now can never be copied.
	promotion := entry.MirrorChange{Op: entry.Promote, Peer: c.link.GetPeer(), Patterns: c.link.GetPatterns()}
	isComplete := drainErr == nil || errors.Is(drainErr, ErrPromoted)
	if force && !isComplete && !m.leavesNoGap {
		promotion.JumpTo = record.JumpTarget(time.Now())
	}
	if isComplete || force {
		if err := m.target.require(ctx, promotion); err != nil {
			return Status{}, fmt.Errorf("%w; the source may be sealed: retry the promotion", err)
		}
	}
	c, err := m.compare(ctx, c.link)
	s, err := statusOf(c, errors.Join(sourceErr, err))
	switch {
	case err != nil:
		return s, fmt.Errorf("%w; retry the promotion to learn its outcome", err)
	case s.State != string(Promoted):
		return s, fmt.Errorf("%w, since it may lack records that the source has acknowledged: %w", ErrIncomplete, drainErr)
	case drainErr == nil && !s.SourceAnswers:
		s.SourceSealed = true // drain has confirmed the seal
	case drainErr != nil && sourceErr == nil && !errors.Is(drainErr, ErrPromoted):
		s.Problems = append(s.Problems, "the promotion was forced: "+drainErr.Error())
	}
	s.Problems = append(s.Problems, obstacles...)
	s.NextOffsetsFrom = uint64(promotion.JumpTo)
	if err := m.createDeadLetterTopics(ctx, c); err != nil {
		return s, fmt.Errorf("the target is promoted, but the command did not finish, so retry it: %w", err)
	}
	return s, nil
}

// drain seals the source and copies all that it has. The source accepts records until the target has caught up once. If
// a topic is stopped, drain does not seal the source unless force is set.
func (m *Mirror) drain(ctx context.Context, link *nodev1.MirrorLink, force bool) error {
	// Catch up before the seal, since producers have no cluster from the seal until the promotion.
	if err := m.catchUp(ctx); err != nil && (!force || errors.Is(err, ErrPromoted)) {
		return err
	}
	if err := m.seal(ctx, link); err != nil {
		return err
	}
	// The source may have acknowledged more records between the first catch-up and the seal.
	if err := m.catchUp(ctx); err != nil {
		return fmt.Errorf("%w; the source is sealed until you run logd mirror unseal", err)
	}
	if !m.last.Load().IsDrained() {
		return errors.New("another command has unsealed the source, or added topics to the mirror")
	}
	return nil
}

// CatchUp copies until the target has the records, cursors and queues that the source had at the call. The target must
// follow the source already. A stopped topic is an error.
//
// This method is not part of the stable API.
func (m *Mirror) CatchUp(ctx context.Context) error {
	if _, err := m.source.probe(ctx); err != nil { // a session knows its link by the source's id
		return err
	}
	return m.catchUp(ctx)
}

// catchUp returns nil once the target has the records, cursors and queues that the source had at the call.
func (m *Mirror) catchUp(ctx context.Context) error {
	if err := m.run(ctx, &task{isCatchUp: true, hasLink: true}); err != nil {
		return err
	}
	if problems := m.last.Load().Problems; len(problems) > 0 {
		return errors.New(problems[0])
	}
	return nil
}

func (m *Mirror) seal(ctx context.Context, link *nodev1.MirrorLink) error {
	return m.source.require(ctx, entry.MirrorChange{Op: entry.Seal, Peer: m.target.id, Patterns: link.GetPatterns()})
}

// Seal makes the source refuse records for the mirror's topics, and returns the status after that.
func (m *Mirror) Seal(ctx context.Context) (Status, error) {
	c, err := m.inspect(ctx, "")
	if err == nil {
		err = m.seal(ctx, c.link)
	}
	if err != nil {
		return Status{}, err
	}
	return statusOf(m.compare(ctx, c.link))
}

// Unseal makes the source accept records again. It does not contact the target. If the source is sealed for several
// targets, peer selects one.
func (m *Mirror) Unseal(ctx context.Context, peer string) (patterns []string, _ error) {
	source, err := m.source.probe(ctx)
	if err != nil {
		return nil, err
	}
	link, err := chooseLink(source, peer, entry.Seal)
	if err != nil {
		return nil, fmt.Errorf("the source is sealed for %w", err)
	}
	return link.GetPatterns(), m.source.require(ctx, entry.MirrorChange{Op: entry.Unseal, Peer: link.GetPeer()})
}

// SkipResult describes a gap. The copy had the offsets [Lowest, From), and resumes at To.
type SkipResult struct {
	Topic  string `json:"topic"`
	Lowest uint64 `json:"lowest"`
	From   uint64 `json:"from"`
	To     uint64 `json:"to"`
}

// Skip moves each matching copy that has a gap forward to the source's lowest offset, if the confirm callback returns
// nil. A topic's offsets must be consecutive, so these copies drop their records, except pinned ones. If a copy fails to catch
// up afterwards, Skip returns the gaps with an error.
func (m *Mirror) Skip(ctx context.Context, patterns entry.Patterns, confirm func([]SkipResult) error) (gaps []SkipResult, _ error) {
	if err := patterns.Check(); err != nil {
		return nil, err
	}
	c, err := m.inspect(ctx, "")
	if err != nil {
		return nil, err
	}
	var bindings []entry.Binding
	for _, p := range c.pairs {
		if p.state == Gap && patterns.Match(p.name) {
			gaps = append(gaps, SkipResult{p.name, p.target.GetLowest(), p.next, p.source.GetLowest()})
			bindings = append(bindings, p.skipping())
		}
	}
	if gaps == nil {
		return nil, fmt.Errorf("no copy of %s has a gap", strings.Join(patterns, ", "))
	}
	if err := confirm(gaps); err != nil {
		return nil, err
	}
	if err := m.skip(ctx, bindings); err != nil {
		return nil, err
	}
	// The source's lowest offset keeps rising, so copy at once rather than wait for a running mirror to notice.
	if err := m.run(ctx, &task{isCatchUp: true, hasLink: true, rate: m.cfg.Rate}); err != nil {
		return gaps, err
	}
	for _, t := range m.last.Load().Topics {
		if t.State == Gap && patterns.Match(t.Name) {
			return gaps, fmt.Errorf("a new gap has opened meanwhile, so retry the command: %s", t.Problem)
		}
	}
	return gaps, nil
}
