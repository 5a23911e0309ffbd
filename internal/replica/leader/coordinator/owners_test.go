package coordinator

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
)

// ledger has the partitions that the clients read, by their own belief.
type ledger struct {
	mu      sync.Mutex
	tenants map[entry.Partition]tenant // the last of each partition
	moves   int
}

type tenant struct {
	id        string
	epoch     int32 // the last in which it was told to read the partition
	isReading bool
}

// note follows a response or a revocation. It fails if another client reads one of k's partitions, or can still commit for it.
func (l *ledger) note(k *consumer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	id := k.settings.ID
	for p, last := range l.tenants {
		if last.id == id && !k.owned.Has(p) {
			last.isReading = false
			l.tenants[p] = last
		}
	}
	for _, p := range k.got.Partitions {
		p.Since = 0
		if last, ok := l.tenants[p]; ok && last.id != id {
			l.moves++
			assert.False(k.c.t, last.isReading, "both %s and %s read %v", last.id, id, p)
			for _, t := range k.c.topics.NamePartitions(entry.Partitions{p}) {
				assert.NotEqual(k.c.t, "accepted", k.c.commit(last.id, last.epoch, record.RowName(t.Topic, int(p.Index))))
			}
		}
		l.tenants[p] = tenant{id, k.got.Epoch, true}
	}
}

// unrulyClient revokes slowly, loses responses, changes its subscription, restarts and crashes, until the calm begins.
type unrulyClient struct {
	*consumer
	*rand.Rand
	ledger *ledger
	calm   time.Time
}

func (u *unrulyClient) misbehaves(oneIn int) bool {
	return time.Now().Before(u.calm) && u.IntN(oneIn) == 0
}

func (u *unrulyClient) resubscribe() {
	u.settings.Topics = new([]string{"t0", "t1"}[:u.IntN(3)])
	u.settings.Pattern = new([]string{"", "t[12]"}[u.IntN(2)])
	u.settings.Assignor = new([]string{uniformAssignor, rangeAssignor}[u.IntN(2)])
	u.isSynced = false
}

func (u *unrulyClient) restart() {
	*u.consumer = consumer{c: u.c, settings: u.settings}
	u.ledger.note(u.consumer)
	if hasCrashed := u.IntN(5) == 0; !hasCrashed {
		_ = u.leave(LeaveEpoch - int32(min(len(u.settings.InstanceID), 1))) // a failure is a crash
	}
	if u.IntN(4) > 0 {
		u.settings.ID += "'"
	}
}

func (u *unrulyClient) step() {
	b := u.request()
	got, err := u.call(b)
	for errors.Is(err, errElsewhere) || u.misbehaves(6) { // the proxy repeats it
		time.Sleep(time.Duration(u.Int64N(int64(2 * time.Second))))
		b.IsRepeated = true
		got, err = u.call(b)
	}
	if !errors.Is(err, kerr.UnreleasedInstanceID) {
		assert.NoError(u.c.t, err, "no live member is fenced or removed")
	}
	if u.misbehaves(10) {
		err = errElsewhere // its connection breaks
	}
	if u.receive(got, err) != nil {
		return
	}
	u.ledger.note(u.consumer)
	if onlyLoses := len(got.Partitions.Without(u.owned)) == 0; !onlyLoses || !u.misbehaves(2) {
		u.obey()
		u.ledger.note(u.consumer)
	}
	switch {
	case u.misbehaves(12):
		u.resubscribe()
	case u.misbehaves(25):
		u.restart()
	}
}

func assertDisjoint(t *testing.T, g catalog.KafkaGroup) {
	var held entry.Partitions
	for _, m := range g.Members {
		held = held.With(m.Held())
		assert.LessOrEqual(t, m.Epoch, g.Generation)
	}
	distinct := slices.CompactFunc(slices.Clone(held), func(p, q entry.Partition) bool { return p.Compare(q) == 0 })
	assert.Len(t, held, len(distinct))
}

// disturb changes topics and leaders, and makes commits fail, until the calm begins.
func (c *cluster) disturb(rng *rand.Rand, calm time.Time) {
	for term := uint64(2); time.Now().Before(calm); term++ {
		f := fate{takes: time.Duration(rng.Int64N(int64(300 * time.Millisecond)))}
		name := fmt.Sprint("t", rng.IntN(3))
		switch _, count := c.topics.Assignable(name); {
		case rng.IntN(5) == 0:
			c.setTerm(term)
		case rng.IntN(5) == 0:
			f.err = errElsewhere
			f.isLost = rng.IntN(2) == 0
		case rng.IntN(3) > 0 && count > 0:
		case count > 8:
			c.setTopic(name, 0)
		default:
			c.setTopic(name, uint32(count+2))
		}
		c.setFate(f)
		time.Sleep(time.Second)
	}
	c.setFate(fate{})
}

// G7 to G9, KF6 and KF7.
func TestNoPartitionEverHasTwoOwners(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inCluster(t, func(t *testing.T, c *cluster) {
				c.locked(func() { c.onApplied = func(g catalog.KafkaGroup) { assertDisjoint(t, g) } })
				l := &ledger{tenants: map[entry.Partition]tenant{}}
				calm := time.Now().Add(2 * time.Minute)
				var clients sync.WaitGroup
				for i := range uint64(5) {
					u := &unrulyClient{c.consumer(fmt.Sprint(i)), rand.New(rand.NewPCG(seed, i)), l, calm}
					if i < 2 {
						u.settings.InstanceID = u.settings.ID
					}
					u.resubscribe()
					clients.Go(func() {
						for time.Since(calm) < consumerSession+20*time.Second && !t.Failed() {
							time.Sleep(time.Duration(u.Int64N(int64(2 * time.Second))))
							u.step()
						}
					})
				}
				c.disturb(rand.New(rand.NewPCG(seed, 99)), calm)
				clients.Wait()

				require.Positive(t, l.moves)
				require.Equal(t, "Stable", c.row().State.String())
				require.Len(t, c.row().Members, 5)
				for _, m := range c.row().Members {
					for _, p := range m.Target {
						require.Equal(t, tenant{m.ID, c.generation(), true}, l.tenants[p])
					}
				}
			})
		})
	}
}

// The first member has all partitions, and hears of the others as late as it can.
func TestTwoHundredMembersSettleWithinFiveSeconds(t *testing.T) {
	inCluster(t, func(t *testing.T, c *cluster) {
		c.setTopic("t", 1000)
		first := c.consumer("first", "t")
		first.beat()
		time.Sleep(30 * time.Second)
		first.beat()
		c.setFate(fate{takes: 20 * time.Millisecond})
		end := time.Now().Add(5 * time.Second)
		var clients sync.WaitGroup
		run := func(k *consumer) {
			for time.Until(end) > k.got.Interval || k.hasNews {
				if !k.hasNews {
					time.Sleep(k.got.Interval)
				}
				assert.NoError(t, k.receive(k.call(k.request())))
				k.obey()
			}
			assert.Len(t, k.owned, 5)
		}
		for i := range 199 {
			clients.Go(func() { run(c.consumer(fmt.Sprint(i), "t")) })
		}
		run(first)
		clients.Wait()
		require.Equal(t, "Stable", c.row().State.String())
	})
}
