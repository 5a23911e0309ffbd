package main

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/txntest"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// rangeCluster is a cluster with Kafka's listener. Its topics "one" and "two" have so many partitions.
type rangeCluster struct {
	shell
	admin   shell
	brokers []string
	topics  string // the URL
}

func startRangeCluster(t *testing.T, flags string) rangeCluster {
	c := clustertest.Start(t, func(o *devcluster.Options) {
		o.Nodes = 1
		o.Kafka = []string{"127.0.0.1:0"}
	})
	r := rangeCluster{shell{t, []string{"LOGD_ADDR=" + c.Proxy()}}, adminShell(t, c, c.Nodes()[0]), c.Kafka(), "http://" + c.Proxy() + "/v1/topics/"}
	r.admin.ok("topic create " + flags + " one")
	r.admin.ok("topic create " + flags + " -partitions 2 two")
	return r
}

// inBoth returns a record for partition 0 of each topic.
func inBoth(key, value string) []*kgo.Record {
	return []*kgo.Record{{Topic: "one", Key: []byte(key), Value: []byte(value)}, {Topic: "two", Key: []byte(key), Value: []byte(value)}}
}

// produceInBoth appends to the last partition of each topic.
func (r rangeCluster) produceInBoth(value string) {
	r.ok("produce -topic one " + value)
	r.ok("produce -topic two:1 " + value)
}

func TestARangeIsCompleteOrNamesTheTransaction(t *testing.T) {
	t.Parallel()
	r := startRangeCluster(t, "")
	r.produceInBoth("before")
	till := txntest.New(t, r.brokers, "till").Write(inBoth("k", "open")...)
	txntest.New(t, r.brokers, "other").Write(inBoth("k", "aborted")...).Abort()
	for _, topic := range []string{"one", "two"} {
		for _, flags := range []string{"", "-order newest", "-from -1", "-until 2200-01-01"} {
			require.Equal(t, "before\n", r.ok("consume -topic "+topic+" "+flags), "only open and aborted records follow")
		}
	}

	r.produceInBoth("behind")
	const cause = `under the transactional id "till"`
	var readers sync.WaitGroup // each waits for five seconds
	refuse := func(s shell, command string) {
		readers.Go(func() { assert.Contains(t, s.exitsWith(1, command).stderr, cause, command) })
	}
	for _, topic := range []string{"one", "two"} {
		for _, flags := range []string{"", "-order newest", "-from -1", "-text behind"} {
			refuse(r.shell, "consume -topic "+topic+" "+flags)
		}
		refuse(r.admin, "consume -from earliest -topic "+topic)
		for _, query := range []string{"", "?order=newest", "?text=behind", "?n=2"} {
			readers.Go(func() {
				page, err := testutil.Fetch(t.Context(), testutil.OneShot(), r.topics+topic+"/records"+query)
				if assert.NoError(t, err) {
					assert.Equal(t, http.StatusServiceUnavailable, page.Code, topic+query)
					assert.Contains(t, page.Body, "till", topic+query)
				}
			})
		}
	}
	refuse(r.shell, "key list -topic one")
	refuse(r.shell, "consume -topic one -from 3")
	readers.Wait()
	require.Equal(t, "before\n", r.ok("consume -topic one -until 1"))
	require.Equal(t, "before\nbehind\n", r.ok("consume -topic two:1"), "a partition does not wait for the others")
	require.Empty(t, r.ok("consume -topic two -from latest"))

	till.Commit()
	for _, topic := range []string{"one", "two"} {
		require.Equal(t, "before\nopen\nbehind\n", r.ok("consume -topic "+topic))
		require.Equal(t, "behind\nopen\nbefore\n", r.ok("consume -order newest -topic "+topic))
	}
}

// Two producers take turns, so that one of them always has an open record before a committed one.
func TestARangeEndsThoughATransactionIsAlwaysOpen(t *testing.T) {
	t.Parallel()
	r := startRangeCluster(t, "")
	older := txntest.New(t, r.brokers, "a").Write(inBoth("k", "turn")...)
	newer := txntest.New(t, r.brokers, "b")
	r.produceInBoth("mine")
	isDone := make(chan struct{})
	go func() {
		defer close(isDone)
		for _, flags := range []string{"one", "two", "one -order newest", "two -order newest"} {
			assert.Contains(t, r.ok("consume -topic "+flags), "mine\n")
		}
	}()
	for {
		newer.Write(inBoth("k", "turn")...)
		older.Write(inBoth("k", "turn")...).Commit()
		older, newer = newer, older
		select {
		case <-isDone:
			return
		default:
		}
	}
}

func TestTheLastRecordsLeaveOutHoles(t *testing.T) {
	t.Parallel()
	r := startRangeCluster(t, "-keys newest")
	producer := txntest.New(t, r.brokers, "till")
	for _, key := range []string{"a", "b", "c", "c", "c"} {
		producer.Write(inBoth(key, key)...).Commit()
		for i := range 3 {
			producer.Write(inBoth(fmt.Sprint(i), "aborted")...)
		}
		producer.Abort()
	}
	requireLast := func(want string) {
		t.Helper()
		for _, topic := range []string{"one", "two"} {
			for flags, want := range map[string]string{"-from -4": want, "-from -4 -f -n 2": want[:2], "-from -4 -until -1": want[:len(want)-1]} {
				require.Equal(t, want, strings.ReplaceAll(r.ok("consume -topic "+topic+" "+flags), "\n", ""), "%s %s", topic, flags)
			}
		}
	}
	requireLast("bccc")
	r.admin.ok("topic compact one")
	r.admin.ok("topic compact two")
	producer.Write(inBoth("d", "d")...).Commit()
	producer.Write(inBoth("e", "e")...).Commit()
	producer.Write(inBoth("f", "open")...)
	requireLast("bcde")
}

func TestRewindsCountRecordsToo(t *testing.T) {
	t.Parallel()
	r := startRangeCluster(t, "")
	producer := txntest.New(t, r.brokers, "till")
	for _, value := range []string{"a", "b", "c"} {
		producer.Write(inBoth("k", value)...).Commit()
		producer.Write(inBoth("k", "aborted")...).Abort()
	}
	r.ok("cursor rewind -topic one -to -2 audit")
	require.Equal(t, "b\nc\n", r.ok("consume -topic one -cursor audit"))
	r.ok("group reset -topic one -to -2 billing")
	require.Equal(t, "b\nc\n", r.ok("consume -topic one -cursor billing"))
	require.Contains(t, r.ok("queue create -topic one -from -2 mail"), "from offset 2 on")
	r.admin.ok("topic trim -before -2 -yes one")
	require.Equal(t, "b\nc\n", r.ok("consume -topic one -from earliest"))

	// The purge turns the aborted records into holes of the packs, and forgets their ranges.
	r.admin.ok("erase -yes -wait -topic two:0 -offset 0")
	for _, topic := range []string{"two:0", "two"} {
		require.Equal(t, "b\nc\n", r.ok("consume -from -2 -topic "+topic))
	}
}

func TestAnErasureByKeyDoesNotWaitForATransaction(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", "-keys history", "-keys newest"} {
		t.Run(flags, func(t *testing.T) {
			t.Parallel()
			r := startRangeCluster(t, flags)
			producer := txntest.New(t, r.brokers, "shop")
			producer.Write(inBoth("ann", "secret")...).Commit()
			till := txntest.New(t, r.brokers, "till").Write(inBoth("bob", "kept")...).Write(inBoth("ann", "secret")...)
			producer.Write(inBoth("ann", "secret")...).Commit()
			r.admin.ok("erase -yes -topic one -key ann")
			r.admin.ok("erase -yes -topic two -key ann")
			till.Commit()
			for _, topic := range []string{"one", "two"} {
				require.Equal(t, []string{"kept"}, strings.Fields(r.ok("consume -topic "+topic)))
			}
		})
	}
}

func TestAnErasedKeyStaysDeletedWhenATransactionAbortsItsTombstone(t *testing.T) {
	t.Parallel()
	r := startRangeCluster(t, "-keys newest")
	txntest.New(t, r.brokers, "shop").Write(inBoth("ann", "secret")...).Commit()
	tombstones := inBoth("ann", "")
	for _, tombstone := range tombstones {
		tombstone.Value = nil
	}
	till := txntest.New(t, r.brokers, "till").Write(tombstones...)
	r.admin.ok("erase -yes -topic one -key ann")
	r.admin.ok("erase -yes -topic two -key ann")
	till.Abort()
	for _, topic := range []string{"one", "two"} {
		require.Contains(t, r.ok("consume -format json -from -1 -topic "+topic), `"tombstone":true`, "readers learn of the deletion")
	}
}
