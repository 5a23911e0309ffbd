package coordinator

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
)

// G1, G3, KF7. Clients come, change, crash and leave, while commits fail or have unknown outcomes and leaders change.
func TestRandomFailures(t *testing.T) {
	for seed := range uint64(40) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *cluster) { (&simulation{cluster: c, seed: seed}).run(t) })
		})
	}
}

type simulation struct {
	*cluster
	seed     uint64
	isCalm   atomic.Bool // the clients neither change nor crash
	last     catalog.KafkaGroup
	assigned sync.Map // the assignments of each generation's leader
}

func (s *simulation) run(t *testing.T) {
	const clients = 6
	fates := rand.New(rand.NewPCG(s.seed, 100))
	s.locked(func() {
		s.onApplied = s.checkRow
		s.fateOf = func(entry.GroupChange) fate {
			f := []fate{{isLost: true, err: errDiskFull}, {err: errElsewhere}, {isFull: true}, 12: {}}[fates.IntN(13)]
			f.takes = time.Duration(fates.Int64N(int64(300 * time.Millisecond)))
			return f
		}
	})
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for i := range uint64(clients) {
		running.Go(func() { s.client(ctx, i) })
	}
	rng := rand.New(rand.NewPCG(s.seed, 101))
	s.disturb(rng, 30)

	s.isCalm.Store(true)
	s.pass(3 * rebalance)
	settled := s.row()
	require.Equal(t, entry.GroupStable, settled.State)
	require.Len(t, settled.Members, clients)
	require.Greater(t, settled.Generation, uint32(5))
	s.disturb(rng, 10)
	require.Equal(t, settled, s.row(), "failovers rebalance no stable group")

	stop()
	s.setFate(fate{})
	s.pass(2 * session)
	s.requireStored(entry.GroupEmpty)
	require.Empty(t, s.tenure.Load().runners)
	require.Zero(t, s.requests.used)
}

// disturb takes the leader away several times.
func (s *simulation) disturb(rng *rand.Rand, times int) {
	for range times {
		term, _ := s.Leading()
		s.locked(func() { s.isCutOff = rng.IntN(3) == 0 })
		time.Sleep(time.Duration(rng.Int64N(int64(2 * session))))
		s.setTerm(0)
		s.locked(func() { s.isCutOff = false })
		time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
		s.setTerm(term + rng.Uint64N(2))
	}
}

// seat is what stays the same when a static member restarts.
func seat(m entry.Member) string {
	if m.InstanceID != "" {
		return m.InstanceID
	}
	return m.ID
}

func seats(members []entry.Member) (all []string) {
	for _, m := range members {
		all = append(all, seat(m))
	}
	slices.Sort(all)
	return all
}

func (s *simulation) checkRow(g catalog.KafkaGroup) {
	assert.Len(s.t, slices.Compact(seats(g.Members)), len(g.Members), "an instance has one member")
	if g.State == entry.GroupStable || g.State == entry.GroupCompleting {
		assert.Contains(s.t, idsOf(g.Members), g.Leader)
		if g.Generation == s.last.Generation {
			assert.Equal(s.t, seats(s.last.Members), seats(g.Members), "a generation keeps its members")
			assert.NotEqual(s.t, entry.GroupPreparing, s.last.State, "a rebalance ends with a new generation")
		}
	}
	s.last = g
}

// persist repeats a call as a proxy does, and as a client does that is restarted after a limit.
func persist[T any](ctx context.Context, f func() (T, error)) (T, error) {
	for {
		value, err := f()
		isTemporary := errors.Is(err, errElsewhere) || errors.Is(err, errDiskFull) || errors.Is(err, errGroupsFull)
		if !isTemporary || ctx.Err() != nil {
			return value, err
		}
		time.Sleep(400 * time.Millisecond)
	}
}

// client runs one process after another.
func (s *simulation) client(ctx context.Context, n uint64) {
	rng := rand.New(rand.NewPCG(s.seed, n))
	for life := 0; ctx.Err() == nil; life++ {
		time.Sleep(time.Duration(rng.Int64N(int64(session * 3 / 2))))
		id := fmt.Sprint(n, "-", life)
		j := []Join{newcomer(id), invitee(id), static(id)}[n%3]
		alive, crash := context.WithCancel(ctx)
		timer := time.AfterFunc(time.Duration(rng.Int64N(int64(2*rebalance))), func() {
			if !s.isCalm.Load() {
				crash()
			}
		})
		s.live(alive, rng, j)
		timer.Stop()
		crash()
		if rng.IntN(2) == 0 {
			_, _ = s.Leave(ctx, "g", []MemberName{{j.ID, j.InstanceID}}) // the session ends a member whose call fails
		}
	}
}

func (s *simulation) live(ctx context.Context, rng *rand.Rand, j Join) {
	for wasMember := false; ; j.IsNew = false {
		joined, err := persist(ctx, func() (Joined, error) { return s.Join(ctx, "g", j) })
		if err == nil {
			wasMember = true
			err = s.work(ctx, rng, j, joined)
		}
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			j = subscribed(j, strconv.Itoa(rng.IntN(2)))
		case errors.Is(err, kerr.MemberIDRequired), errors.Is(err, kerr.RebalanceInProgress), errors.Is(err, kerr.IllegalGeneration):
		default:
			assert.ErrorIs(s.t, err, kerr.UnknownMemberID)
			assert.False(s.t, wasMember, "%s was expelled while it was alive", j.ID)
			return
		}
	}
}

// work syncs and sends heartbeats. It returns nil when the client wants to join again.
func (s *simulation) work(ctx context.Context, rng *rand.Rand, j Join, joined Joined) error {
	assert.LessOrEqual(s.t, joined.Generation, s.generation(), "the generation is committed")
	req := Sync{Member: MemberName{j.ID, j.InstanceID}, Generation: joined.Generation, Assignments: map[string]string{}}
	if joined.Leader == j.ID && !joined.SkipAssignment {
		bySeat := map[string]string{}
		for i, m := range joined.Members {
			req.Assignments[m.ID] = fmt.Sprintf("%d of %d, by %s", i, len(joined.Members), j.ID)
			bySeat[seat(m)] = req.Assignments[m.ID]
		}
		first, _ := s.assigned.LoadOrStore(joined.Generation, bySeat)
		assert.Equal(s.t, first, bySeat, "a generation has one leader and one list of members")
	}
	synced, err := persist(ctx, func() (Synced, error) { return s.Sync(ctx, "g", req) })
	if err != nil {
		return err
	}
	if bySeat, ok := s.assigned.Load(joined.Generation); assert.True(s.t, ok) {
		assert.NotEmpty(s.t, synced.Assignment)
		assert.Equal(s.t, bySeat.(map[string]string)[seat(j.Member)], synced.Assignment)
	}
	for err == nil && ctx.Err() == nil && (s.isCalm.Load() || rng.IntN(20) > 0) {
		time.Sleep(time.Second + time.Duration(rng.Int64N(int64(2*time.Second))))
		_, err = persist(ctx, func() (any, error) { return nil, s.Heartbeat(ctx, "g", req.Member, req.Generation) })
	}
	return err
}
