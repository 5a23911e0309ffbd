package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/test/harness"
)

const bulkSize = 200 // records in a batch of a short-lived topic

type fault struct {
	name   string
	inject func(context.Context) error
}

func (s *soak) faults() []fault {
	all := []fault{
		{"trim", s.purged(s.trim)},
		{"erase records", s.purged(s.erase)},
		{"delete a topic", s.purged(s.writeAndDelete)},
		{"kill a node", func(ctx context.Context) error { return s.restart(ctx, s.someNodes(1), 15*time.Second) }},
		{"kill the leader", s.killLeader},
		{"kill all nodes", func(ctx context.Context) error { return s.restart(ctx, s.cluster.Nodes, time.Second) }},
	}
	for _, ext := range []string{".pack", ".index", ".keys"} {
		all = append(all,
			fault{"flip a byte in a " + ext, s.corrupt(ext, flipByte)},
			fault{"truncate a " + ext, s.corrupt(ext, os.Truncate)},
			fault{"remove a " + ext, s.corrupt(ext, func(path string, _ int64) error { return os.Remove(path) })})
	}
	if s.fullDisks {
		all = append(all,
			fault{"fill the disks with a topic", s.fillWithTopic},
			fault{"fill one disk with a file", func(ctx context.Context) error { return s.fillWithFile(ctx, s.someNodes(1)) }},
			fault{"fill most disks with a file", func(ctx context.Context) error { return s.fillWithFile(ctx, s.someNodes(2+s.rand.IntN(2))) }})
	}
	return slices.DeleteFunc(all, func(f fault) bool { return !strings.Contains(f.name, s.only) })
}

func (s *soak) someNodes(n int) (nodes []*harness.Node) {
	for _, i := range s.rand.Perm(len(s.cluster.Nodes))[:n] {
		nodes = append(nodes, s.cluster.Nodes[i])
	}
	return nodes
}

func (s *soak) restart(ctx context.Context, nodes []*harness.Node, longest time.Duration) error {
	for _, n := range nodes {
		say("  kill -9 %s", n.Name)
		if err := n.Close(); err != nil {
			return err
		}
	}
	s.pause(ctx, longest)
	for _, n := range nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return nil
}

func (s *soak) killLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	leader, err := s.cluster.Leader(ctx)
	if err != nil {
		return err
	}
	return s.restart(ctx, []*harness.Node{leader}, 5*time.Second)
}

// maybeKill sometimes interrupts the work that another fault has caused.
func (s *soak) maybeKill(ctx context.Context) error {
	if s.rand.IntN(3) > 0 {
		return nil
	}
	s.counts["kills during another fault"]++
	s.pause(ctx, time.Second)
	return s.restart(ctx, s.someNodes(1+s.rand.IntN(3)), time.Second)
}

// purged returns a fault that removes records, runs logd erase -wait, and searches all files.
func (s *soak) purged(remove func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := steps(ctx, remove, s.maybeKill, s.awaitProduces); err != nil {
			return err
		}
		cert := s.cluster.Cert("admin")
		err := s.retry(ctx, "the purge", func(context.Context) error { // it may take longer than a call
			return command(ctx, "env", "LOGD_ADDR="+s.someNodes(1)[0].RPC, "LOGD_CACERT="+cert.CA, "LOGD_CERT="+cert.Cert, "LOGD_KEY="+cert.Key,
				filepath.Join(s.bin, "logd"), "erase", "-wait", "-wait-timeout", patience.String())
		})
		if err != nil {
			return err
		}
		return s.retry(ctx, "search the files", s.searchFiles)
	}
}

func (s *soak) trim(ctx context.Context) error {
	t := s.topics["trimmed"]
	t.locked(func() { t.trimmed += 1 + s.rand.Uint64N(t.acked-t.trimmed) })
	return s.manage(ctx, "trim", func(ctx context.Context, c *client.Client) error {
		_, err := c.Topic(t.name).Trim(ctx, t.trimmed)
		return err
	})
}

// erase erases old records, and the newest one, which is still in the log.
func (s *soak) erase(ctx context.Context) error {
	t := s.topics["forever"]
	acked, _ := t.progress()
	offsets := []uint64{s.rand.Uint64N(acked), s.rand.Uint64N(acked), acked - 1}
	for _, offset := range offsets {
		t.locked(func() { t.records[offset].isErased = true })
	}
	return s.manage(ctx, "erase", func(ctx context.Context, c *client.Client) error {
		_, err := c.Topic(t.name).Erase(ctx, offsets...)
		return err
	})
}

// withTopic creates a topic for write, and then deletes it.
func (s *soak) withTopic(ctx context.Context, write func(*topic) error) error {
	t := &topic{name: fmt.Sprint("bulk-", len(s.topics)), age: forever, isRandom: true}
	if err := s.create(ctx, t); err != nil {
		return err
	}
	if err := write(t); err != nil {
		return err
	}
	say("  delete %s", t.name)
	t.isDeleted = true
	return s.manage(ctx, "delete "+t.name, func(ctx context.Context, c *client.Client) error {
		if _, err := c.Topic(t.name).Delete(ctx); !hasReason(err, apierr.ReasonTopicNotFound) {
			return err
		}
		return nil
	})
}

func (s *soak) writeAndDelete(ctx context.Context) error {
	return s.withTopic(ctx, func(t *topic) error {
		for range 1 + s.rand.IntN(15) {
			if err := s.retry(ctx, "produce", func(ctx context.Context) error { return s.produce(ctx, t, bulkSize) }); err != nil {
				return err
			}
		}
		return s.check(ctx)
	})
}

// corrupt returns a fault that harms a file on one or two nodes, while the third has an intact copy.
func (s *soak) corrupt(ext string, harm func(path string, at int64) error) func(context.Context) error {
	return func(ctx context.Context) error {
		nodes := s.someNodes(1 + s.rand.IntN(2))
		err := s.retry(ctx, "a file to corrupt", func(context.Context) error {
			names := s.packNames(ext)
			if len(names) == 0 {
				return fs.ErrNotExist
			}
			name := names[s.rand.IntN(len(names))]
			if err := s.comparePack(name); err != nil {
				return err
			}
			for _, n := range nodes {
				path := filepath.Join(packDir(n), name)
				info, err := os.Stat(path)
				if err != nil {
					return err
				}
				say("  %s on %s", name, n.Name)
				if err := harm(path, s.rand.Int64N(info.Size())); err != nil {
					return err
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		return s.maybeKill(ctx)
	}
}

func flipByte(path string, at int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	var b [1]byte
	if _, err := f.ReadAt(b[:], at); err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{^b[0]}, at)
	return err
}

func isDiskFull(err error) bool {
	return hasReason(err, apierr.ReasonOverloaded) && strings.Contains(err.Error(), "reserve")
}

func (s *soak) fillWithTopic(ctx context.Context) error {
	return s.withTopic(ctx, func(t *topic) error {
		for range 2 { // packing frees space after the first refusal
			s.pause(ctx, 2*time.Second)
			err := s.retry(ctx, "full disks", func(ctx context.Context) (err error) {
				for err == nil {
					err = s.produce(ctx, t, bulkSize)
				}
				if isDiskFull(err) {
					return nil
				}
				return err
			})
			if err != nil {
				return err
			}
		}
		return s.maybeKill(ctx)
	})
}

// fillWithFile keeps disks full for some seconds, and also takes the space that a node frees. Produces must continue
// with one full disk, and stop with more.
func (s *soak) fillWithFile(ctx context.Context, nodes []*harness.Node) error {
	t := s.topics["by-size"]
	until := time.Now().Add(time.Duration(3+s.rand.IntN(10)) * time.Second)
	before, _ := t.progress()
	err := s.retry(ctx, fmt.Sprintf("the effect of %d full disks", len(nodes)), func(context.Context) error {
		for _, n := range nodes {
			if err := takeFreeSpace(n); err != nil {
				return harness.Permanent(err)
			}
		}
		switch acked, refusal := t.progress(); {
		case time.Now().Before(until):
			before = acked
			return errors.New("too early")
		case len(nodes) == 1 && acked == before:
			return errors.Join(errors.New("produces have stopped"), refusal)
		case len(nodes) > 1 && refusal == nil:
			return errors.New("produces continue")
		}
		return nil
	})
	for _, n := range nodes {
		say("  free %s", n.Name)
		err = errors.Join(err, os.Remove(foreignFile(n)))
	}
	return err
}
