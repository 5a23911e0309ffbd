package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/erase"
	"github.com/logd-io/logd/internal/wait"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/mirror"
	"github.com/logd-io/logd/pkg/record"
)

// namedMirror is a value of -mirror.
type namedMirror struct {
	*mirror.Mirror
	file string
	conf config.MirrorFile
}

type namedMirrors []namedMirror

func (list namedMirrors) close() {
	for _, m := range list {
		m.Close()
	}
}

// openMirrors finds a mistake in a file before anything is erased.
func (c *eraseCall) openMirrors() (list namedMirrors, err error) {
	for _, file := range c.mirrorFiles {
		m := namedMirror{file: file}
		m.conf, err = loadMirror(config.From{Paths: []string{file}, Environ: c.env.Environ})
		if err == nil {
			err = mirror.Check(m.conf, false)
		}
		if err == nil {
			m.Mirror, err = mirror.Open(m.conf, hclog.NewNullLogger())
		}
		if err != nil {
			return list, err
		}
		list = append(list, m)
	}
	return list, nil
}

// eraseInTarget repeats the source's erasure. The target needs its own search, since it may keep records for longer.
func (c *eraseCall) eraseInTarget(ctx context.Context, m namedMirror, source *erasure) (*erasure, error) {
	selection, err := c.awaitCopies(ctx, m, source)
	if err != nil {
		return nil, err
	}
	leader, err := c.dialTarget(ctx, m)
	if err != nil {
		return nil, err
	}
	defer leader.Close()
	leader.LearnServers(ctx)
	target := c.newErasure(leader)
	if err = c.find(ctx, target, selection); err == nil {
		err = target.run(ctx)
	}
	if err != nil {
		return nil, err
	}
	if source.plan == nil {
		target.leftErr = target.checkDeletedTopics(ctx, m)
	}
	return target, c.wait(ctx, target)
}

// checkDeletedTopics fails if a mirror's target has records of topics that the source has deleted. It deletes none of them:
// the caller has named no topic, and after a mistake in the source they are the last copy.
func (e *erasure) checkDeletedTopics(ctx context.Context, m namedMirror) error {
	s, err := m.Status(ctx, "")
	if err != nil {
		return err
	} else if !s.SourceAnswers {
		return fmt.Errorf("cannot compare the clusters: %s", strings.Join(s.Problems, "; "))
	}
	for _, t := range s.Topics {
		if t.State != mirror.Deleted && t.State != mirror.Recreated {
			continue
		}
		hasRecords, err := e.cluster.HasRecords(ctx, t.Name)
		if err != nil {
			return err
		} else if hasRecords {
			e.KeptCopies = append(e.KeptCopies, t.Name)
		}
	}
	if e.KeptCopies == nil {
		return nil
	}
	return fmt.Errorf("it still has topics that the source has deleted: %s. They may be the last copies, so back up any that you need. "+
		"Then run logd topic delete with the target's -address, and repeat this command", e.keptCopiesText())
}

// maxShownCopies is how many copies of deleted topics the text lists.
const maxShownCopies = 20

func (e *erasure) keptCopiesText() string {
	if more := len(e.KeptCopies) - maxShownCopies; more > 0 {
		return fmt.Sprintf("%s and %d more (see -format json)", strings.Join(e.KeptCopies[:maxShownCopies], ", "), more)
	}
	return strings.Join(e.KeptCopies, ", ")
}

// awaitCopies waits until the copies have passed the searched offsets or are stopped: until then, the mirror may hold a
// record that it has read before the erasure. It returns what to erase in the target, which is nothing if that has no copy.
func (c *eraseCall) awaitCopies(ctx context.Context, m namedMirror, source *erasure) (selection erase.Selection, _ error) {
	ctx, _, stop := withWaitTimeout(ctx, c.waitTimeout)
	defer stop()
	report := c.delayReporter()
	for {
		s, err := m.Status(ctx, "")
		switch {
		case err != nil:
			return selection, err
		case source.ClusterID != "" && s.Source != source.ClusterID:
			return selection, fmt.Errorf("it copies cluster %s, but -address belongs to cluster %s", s.Source, source.ClusterID)
		case !s.SourceAnswers:
			return selection, fmt.Errorf("cannot compare the clusters: %s", strings.Join(s.Problems, "; "))
		case source.plan == nil:
			return selection, nil
		}
		hasCopy, delay, err := judgeCopies(s.Topics, source.plan.ForMirror())
		if delay == "" {
			if hasCopy {
				selection = source.plan.ForMirror()
			}
			return selection, err
		}
		report([]string{delay})
		if wait.Sleep(ctx, 500*time.Millisecond) != nil {
			return selection, fmt.Errorf("%w: %s", context.Cause(ctx), delay)
		}
	}
}

// judgeCopies looks at the copies of a topic and its dead letters. delay says which of them is behind.
func judgeCopies(copies []mirror.TopicStatus, s erase.Selection) (hasCopy bool, delay string, _ error) {
	for _, t := range copies {
		if rest, ok := strings.CutPrefix(t.Name, s.Topic); !ok || strings.ReplaceAll(rest, record.DeadSuffix, "") != "" {
			continue
		}
		switch t.State {
		case mirror.Promoted, mirror.Recreated, mirror.Foreign:
			return false, "", fmt.Errorf("its topic %s is %s, so the same offsets may be other records; run logd erase with the target's -address", t.Name, t.State)
		case mirror.New, mirror.Copying:
			if end := s.Ends[t.Name]; end > 0 && (t.LastCopied == nil || *t.LastCopied < end-1) {
				delay = fmt.Sprintf("the mirror has yet to copy offset %d of topic %s; check that it runs", end-1, t.Name)
			}
		case mirror.Deleted, mirror.Gap, mirror.Outdated, mirror.Refused:
		}
		hasCopy = hasCopy || t.LastCopied != nil
	}
	return hasCopy, delay, nil
}

// dialTarget connects to the first node of the target that responds.
func (c *eraseCall) dialTarget(ctx context.Context, m namedMirror) (_ *cli.LeaderClient, err error) {
	to := m.conf.Mirror.To
	certs := cli.Certs{CACert: to.TLS.CAFile, Cert: to.TLS.CertFile, Key: to.TLS.KeyFile, SPIFFERoles: cli.SPIFFERoles(strings.Join(m.conf.SPIFFERoles, ","))}
	for _, address := range to.Addresses {
		connect := &cli.Connect{Certs: certs, Address: address, Timeout: c.connect.Timeout}
		err = connect.ToLeader(ctx, func(ctx context.Context, node *client.Client) error {
			_, err := node.Servers(ctx)
			return err
		})
		if err == nil {
			return connect.DialLeader()
		}
	}
	return nil, err
}
