package replica_test

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/apierr"
)

// simSeed lets a failing run be repeated: LOGD_SIM_SEED=<n> go test -run <test>.
func simSeed(t *testing.T) int64 { return int64(testutil.Seed(t, "LOGD_SIM_SEED", 1)) }

// sim is a cluster in virtual time with producers that never give up, for tests
// of one kind of fault. All kinds together are in package sim.
type sim struct {
	*cluster
	rng   *rand.Rand
	acked map[uint64]string // offset → record, of everything acknowledged
	seq   map[[16]byte]uint64
	sent  map[string]int // how often each record was sent

	padding int // bytes that put adds to each record, since limits on size count only the records
}

func newSim(c *cluster, rng *rand.Rand) *sim {
	return &sim{cluster: c, rng: rng, acked: map[uint64]string{}, seq: map[[16]byte]uint64{}, sent: map[string]int{}}
}

// noiseOf returns bytes that depend only on the seed, and do not compress.
func noiseOf(seed string, size int) string {
	noise := make([]byte, size)
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(seed))).Read(noise) // it never fails
	return string(noise)
}

// put sends the producer's next record until its outcome is known. It fails the test if the virtual deadline
// passes, because some node must lead again by then.
func (s *sim) put(p [16]byte) {
	msg := fmt.Sprintf("%d/%d", p[0], s.seq[p])
	msg += noiseOf(msg, s.padding)
	b := replica.WithRecords(replica.Batch{Sequence: replica.Sequence{Producer: p, PrincipalHash: 1, FirstSeq: s.seq[p]}, Count: 1, Timestamp: time.Now().UnixNano()}, replica.Framed(msg))
	deadline := time.Now().Add(2 * time.Minute)
	for time.Now().Before(deadline) {
		for _, n := range s.ordered() {
			if n.r.View().State != replica.StateLeader {
				continue
			}
			s.sent[msg]++
			pending, err := n.r.Submit(b)
			if err != nil {
				continue
			}
			res, err := pending.Result()
			if err == nil {
				other, known := s.acked[uint64(res.FirstOffset)]
				require.False(s.t, known && other != msg, "offset %d is %q and %q", res.FirstOffset, other, msg)
				s.acked[uint64(res.FirstOffset)] = msg
				s.seq[p]++
				return
			}
			var gap apierr.SequenceGap
			require.False(s.t, errors.As(err, &gap), "a record acknowledged before is gone: %v", err)
		}
		time.Sleep(20 * time.Millisecond)
	}
	s.t.Fatalf("%s was not acknowledged in two minutes", msg)
}

// ordered returns the running nodes in a fixed order, so that a seed repeats.
func (s *sim) ordered() (up []*node) {
	for i := 1; i <= 3; i++ {
		if n := s.node(nodeID(i)); n.r != nil {
			up = append(up, n)
		}
	}
	return up
}

// check compares the records of every running node with the acknowledged ones.
func (s *sim) check() {
	s.awaitEqual()
	for _, n := range s.ordered() {
		lowest, msgs := n.read()
		times := map[string]int{}
		for i, m := range msgs {
			times[m]++
			if want, ok := s.acked[lowest+uint64(i)]; ok {
				require.Equal(s.t, want, m, "%s, offset %d", n.id, lowest+uint64(i))
			}
		}
		for off, m := range s.acked {
			if off >= lowest {
				require.Equal(s.t, 1, times[m], "%s: %q, acknowledged at %d and sent %d times", n.id, m, off, s.sent[m])
			}
		}
	}
}
