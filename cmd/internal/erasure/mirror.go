package erasure

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/clients/erase"
	"github.com/logd-io/logd/internal/clients/leaderconn"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/mirror"
)

// Mirror is a mirror of the cluster, whose target may have copies of the records.
type Mirror struct {
	File   string // names it in errors
	Config config.MirrorFile
}

type openMirror struct {
	Mirror
	conn *mirror.Mirror
}

type openMirrors []openMirror

func (list openMirrors) close() {
	for _, m := range list {
		m.conn.Close()
	}
}

// openAll checks and opens the mirrors. The caller closes the list, also after an error.
func openAll(mirrors []Mirror) (list openMirrors, _ error) {
	for _, m := range mirrors {
		if err := mirror.Check(m.Config, false); err != nil {
			return list, err
		}
		conn, err := mirror.Open(m.Config, hclog.NewNullLogger())
		if err != nil {
			return list, err
		}
		list = append(list, openMirror{m, conn})
	}
	return list, nil
}

// eraseInTarget repeats the source's erasure. The target needs its own search, since it may keep records for longer.
func (j *job) eraseInTarget(ctx context.Context, m openMirror, source *Cluster) (*Cluster, error) {
	selection, err := j.awaitCopies(ctx, m, source)
	if err != nil {
		return nil, err
	}
	leader, err := j.dialTarget(m)
	if err != nil {
		return nil, err
	}
	defer leader.Close()
	leader.LearnServers(ctx)
	target := j.newCluster(leader)
	if err := j.find(ctx, target, selection); err != nil {
		return nil, err
	}
	if err := target.run(ctx); err != nil {
		return nil, err
	}
	if source.plan == nil {
		target.leftErr = target.checkDeletedTopics(ctx, m)
	}
	return target, j.wait(ctx, target)
}

// checkDeletedTopics fails if a mirror's target has records of topics that the source has deleted. It deletes none of them:
// the caller has named no topic, and after a mistake in the source they are the last copy.
func (e *Cluster) checkDeletedTopics(ctx context.Context, m openMirror) error {
	s, err := m.conn.Status(ctx, "")
	if err != nil {
		return err
	} else if !s.SourceAnswers {
		return fmt.Errorf("cannot compare the clusters: %s", strings.Join(s.Problems, "; "))
	}
	for _, t := range s.Topics {
		if t.State != mirror.Deleted && t.State != mirror.Recreated {
			continue
		}
		hasRecords, err := e.calls.HasRecords(ctx, t.Name)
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
		"Then run logd topic delete with the target's -address, and repeat this command", e.KeptCopiesText())
}

// awaitCopies waits until the copies have passed the searched offsets or are stopped: until then, the mirror may hold a
// record that it has read before the erasure. It returns what to erase in the target, which is nothing if that has no copy.
func (j *job) awaitCopies(ctx context.Context, m openMirror, source *Cluster) (selection erase.Selection, _ error) {
	ctx, _, stop := withWaitTimeout(ctx, j.WaitTimeout)
	defer stop()
	report := j.delayReporter()
	for {
		s, err := m.conn.Status(ctx, "")
		switch {
		case err != nil:
			return selection, err
		case source.ClusterID != "" && s.Source != source.ClusterID:
			// In the copy of another cluster, the selected offsets are unrelated records.
			return selection, fmt.Errorf("it copies cluster %s, but -address belongs to cluster %s", s.Source, source.ClusterID)
		case !s.SourceAnswers:
			// Without the source's state, a recreated topic would pass for a true copy.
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

// judgeCopies looks at the copies of a topic's partitions and their dead letters. delay says which of them is behind.
func judgeCopies(copies []mirror.TopicStatus, s erase.Selection) (hasCopy bool, delay string, _ error) {
	for _, t := range copies {
		if !s.Covers(t.Name) {
			continue
		}
		switch t.State {
		case mirror.Promoted, mirror.Recreated, mirror.Foreign:
			return false, "", fmt.Errorf("its topic %s is %s, so the same offsets may be other records; run logd erase with the target's -address", t.Name, t.State)
		case mirror.New, mirror.Copying:
			row, _ := record.ResolveTopic(t.Name)
			if end := s.Ends[row]; end > 0 && (t.LastCopied == nil || *t.LastCopied < end-1) {
				delay = fmt.Sprintf("the mirror has yet to copy offset %d of topic %s; check that it runs", end-1, t.Name)
			}
		case mirror.Deleted, mirror.Gap, mirror.Outdated, mirror.Refused:
		}
		hasCopy = hasCopy || t.LastCopied != nil
	}
	return hasCopy, delay, nil
}

func (j *job) dialTarget(m openMirror) (*leaderconn.Client, error) {
	to := m.Config.Mirror.To
	certs := cli.Certs{CACert: to.TLS.CAFile, Cert: to.TLS.CertFile, Key: to.TLS.KeyFile, SPIFFERoles: cli.SPIFFERoles(strings.Join(m.Config.SPIFFERoles, ","))}
	connect := &cli.Connect{Certs: certs, Address: to.Addresses[0], OtherAddresses: to.Addresses[1:], Timeout: j.connect.Timeout}
	return connect.DialLeader()
}
