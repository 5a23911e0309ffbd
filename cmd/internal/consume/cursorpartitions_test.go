package consume

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// keyedTopic is a topic with keys, which a test reads with cursors in several ways.
type keyedTopic struct {
	testing.TB
	*client.Topic
	client *client.Client
	proxy  string
	name   string
}

func startKeyedTopic(t testing.TB, partitions uint32) *keyedTopic {
	cluster := clustertest.Start(t, func(o *devcluster.Options) { o.Nodes = 1 })
	c := clustertest.Dial(t, cluster)
	k := &keyedTopic{TB: t, Topic: c.Topic("t"), client: c, proxy: cluster.Proxy(), name: "t"}
	_, err := k.CreateWith(t.Context(), client.TopicSettings{Keys: new(client.KeysNewest), Partitions: &partitions, CompactionLag: new(time.Hour)})
	require.NoError(t, err)
	return k
}

func (k *keyedTopic) grow(partitions uint32) {
	_, err := k.Set(k.Context(), client.TopicSettings{Partitions: &partitions})
	require.NoError(k, err)
}

// putAll gives the keys from 0 up to a count one value, by the name of the topic or of a partition.
func (k *keyedTopic) putAll(name string, count int, value string) {
	var records []*logv1.Record
	for i := range count {
		records = append(records, &logv1.Record{Key: fmt.Append(nil, i), Value: []byte(value)})
		if len(records) == 1000 || i == count-1 {
			_, err := k.client.ProduceBatch(k.Context(), "", k.client.Topic(name).Part(records...))
			require.NoError(k, err)
			records = nil
		}
	}
}

func (k *keyedTopic) deleteKeys(count int) {
	for i := range count {
		_, err := k.Key(fmt.Sprint(i)).Delete(k.Context(), "")
		require.NoError(k, err)
	}
}

func (k *keyedTopic) count() int {
	described, err := k.Describe(k.Context())
	require.NoError(k, err)
	return int(described.GetNext())
}

func keyedLine(_ *uint32, r *logv1.Record) ([]byte, error) {
	return fmt.Appendf(nil, "%s=%s\n", r.GetKey(), r.GetValue()), nil
}

// byCommand runs Cursor. With a limit, it follows the topic.
func (k *keyedTopic) byCommand(cursor string, limit int, out io.Writer) error {
	return Cursor(k.Context(), &cli.Connect{Address: k.proxy, Timeout: time.Minute}, CursorOptions{
		Consumer: record.Consumer{Topic: k.name, Name: cursor}, Follow: limit > 0, Limit: uint64(limit), Out: out, Line: keyedLine, Warnf: k.Errorf,
	})
}

// byHTTP reads a number of records, and returns how many calls that took.
func (k *keyedTopic) byHTTP(cursor string, count int, out io.Writer) (calls int) {
	for done := ""; count > 0; calls++ {
		url := fmt.Sprintf("http://%s/v1/topics/%s/cursors/%s/next?n=1000&done=%s", k.proxy, k.name, cursor, done)
		req, err := http.NewRequestWithContext(k.Context(), http.MethodPost, url, nil)
		require.NoError(k, err)
		req.Close = true
		resp, err := http.DefaultClient.Do(req)
		require.NoError(k, err)
		var batch struct {
			Records []struct{ Key, Value string }
			Done    string
		}
		require.NoError(k, errors.Join(json.NewDecoder(resp.Body).Decode(&batch), resp.Body.Close()))
		require.NotEmpty(k, batch.Records, resp.Status)
		for _, r := range batch.Records {
			fmt.Fprintf(out, "%s=%s\n", r.Key, r.Value)
		}
		count -= len(batch.Records)
		done = batch.Done
	}
	return calls
}

func (k *keyedTopic) byEach(cursor string, count int, out io.Writer) {
	ctx, cancel := context.WithCancel(k.Context())
	defer cancel()
	err := k.Cursor(cursor).Each(ctx, func(res *logv1.ConsumeResponse) error {
		fmt.Fprintf(out, "%s=%s\n", res.GetRecord().GetKey(), res.GetRecord().GetValue())
		if count--; count == 0 {
			cancel()
		}
		return nil
	})
	require.ErrorIs(k, err, context.Canceled)
}

// requireValues requires that each key has had those values in the lines, in that order. A tombstone has no value.
func requireValues(t *testing.T, lines string, keys int, pattern func(key int) string) {
	t.Helper()
	values := map[string]string{}
	for line := range strings.Lines(lines) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		values[key] += value + ","
	}
	for key := range keys {
		require.Regexp(t, pattern(key), values[fmt.Sprint(key)], "key %d", key)
	}
}

// D9
func TestCursorsReadAGrownTopicWithDeletionsInBatches(t *testing.T) {
	t.Parallel()
	const keys, deleted = 100, 3
	k := startKeyedTopic(t, 1)
	k.putAll("t", keys, "a")
	k.grow(3)
	k.putAll("t:2", keys, "b")
	k.putAll("t", keys, "c")
	k.deleteKeys(deleted)
	count := k.count()
	pattern := func(key int) string {
		if key < deleted {
			return "^a,b,c,,+$"
		}
		return "^a,b,c,$"
	}
	var web, each, command, followed bytes.Buffer
	require.Equal(t, 1, k.byHTTP("web", count, &web))
	k.byEach("each", count, &each)
	require.NoError(t, k.byCommand("command", 0, &command))
	require.NoError(t, k.byCommand("command", 0, &command))
	require.NoError(t, k.byCommand("followed", keys+7, &followed))
	require.NoError(t, k.byCommand("followed", count-keys-7, &followed))
	for _, out := range []*bytes.Buffer{&web, &each, &command, &followed} {
		require.Equal(t, count, strings.Count(out.String(), "\n"))
		requireValues(t, out.String(), keys, pattern)
	}

	var live bytes.Buffer
	ended := make(chan error)
	go func() { ended <- k.byCommand("followed", 4*keys, &live) }()
	for i, name := range []string{"t:2", "t:0", "t:1", "t"} {
		k.putAll(name, keys, fmt.Sprint(i))
	}
	require.NoError(t, <-ended)
	requireValues(t, live.String(), keys, func(int) string { return "^0,1,2,3,$" })
}

func TestACursorStopsAtAValueWhoseTombstoneWasCut(t *testing.T) {
	t.Parallel()
	k := startKeyedTopic(t, 2)
	k.putAll("t:0", 5, "a")
	k.putAll("t:0", 3, "c")
	other := k.client.Topic("t:1")
	_, err := other.Key("3").Append(t.Context(), "", &logv1.Record{Value: []byte("b")})
	require.NoError(t, err)
	_, err = other.Key("3").Delete(t.Context(), "")
	require.NoError(t, err)
	_, err = k.Set(t.Context(), client.TopicSettings{Keys: new(client.KeysHistory)})
	require.NoError(t, err)
	_, err = k.Queue("q").Ensure(t.Context(), &logv1.QueueSettings{Unique: new(true)}) // with it, the leader appends no tombstone again
	require.NoError(t, err)
	_, err = other.Trim(t.Context(), 2)
	require.NoError(t, err)

	var out bytes.Buffer
	err = k.byCommand("c", 0, &out)
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(err), "%v", err)
	require.Equal(t, "0=a\n1=a\n2=a\n", out.String())

	_, err = k.Key("3").Append(t.Context(), "", &logv1.Record{Value: []byte("c")})
	require.NoError(t, err)
	require.NoError(t, k.byCommand("c", 0, &out))
	requireValues(t, out.String(), 5, func(key int) string {
		if key <= 3 {
			return "^a,c,$"
		}
		return "^a,$"
	})
}

// A rolling deployment: the replicas run together, and each stops after its share of the records.
func TestReplicasHandleEachRecordOnceAndInOrder(t *testing.T) {
	t.Parallel()
	const replicas, share = 3, 20
	k := startKeyedTopic(t, 3)
	var want string
	for i := range replicas * share {
		k.putAll(fmt.Sprint("t:", i%3), 1, fmt.Sprint(i))
		want += fmt.Sprintf("0=%d\n", i)
	}
	// untilShare runs a loop of the Go client, which passes each record to handle.
	untilShare := func(out io.Writer, loop func(ctx context.Context, handle func(*logv1.Record) error) error) error {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		left := share
		err := loop(ctx, func(r *logv1.Record) error {
			left--
			if left == 0 {
				stop()
			}
			_, err := fmt.Fprintf(out, "0=%s\n", r.GetValue())
			return err
		})
		if left == 0 && errors.Is(err, context.Canceled) {
			return nil
		}
		return err
	}
	for name, replica := range map[string]func(io.Writer) error{
		"command": func(out io.Writer) error { return k.byCommand("command", share, out) },
		"EachBatch": func(out io.Writer) error {
			return untilShare(out, func(ctx context.Context, handle func(*logv1.Record) error) error {
				return k.Cursor("batches").EachBatch(ctx, 9, func(b client.Batch) error { return handle(b.Records[0]) })
			})
		},
		"Each": func(out io.Writer) error {
			return untilShare(out, func(ctx context.Context, handle func(*logv1.Record) error) error {
				return k.Cursor("each").Each(ctx, func(res *logv1.ConsumeResponse) error { return handle(res.GetRecord()) })
			})
		},
	} {
		var out testutil.Log
		var all errgroup.Group
		for range replicas {
			all.Go(func() error { return replica(&out) })
		}
		require.NoError(t, all.Wait(), name)
		require.Equal(t, want, out.String(), name)
	}
}

// Without Follow, the command prints what the topic had at its start, although a writer keeps ahead of it.
func TestACursorEndsAtTheEndOfItsStart(t *testing.T) {
	t.Parallel()
	k := startKeyedTopic(t, 3)
	k.putAll("t:1", 2, "old")
	k.putAll("t:2", 1, "old")
	var out bytes.Buffer
	require.NoError(t, Cursor(t.Context(), &cli.Connect{Address: k.proxy, Timeout: time.Minute}, CursorOptions{
		Consumer: record.Consumer{Topic: "t", Name: "c"}, Out: &out, Warnf: t.Errorf,
		Line: func(partition *uint32, r *logv1.Record) ([]byte, error) {
			_, err := k.client.Topic("t:0").Key("new").Append(t.Context(), "", &logv1.Record{Value: []byte("new")})
			return fmt.Appendf(nil, "%d:%d ", *partition, r.GetOffset()), err
		},
	}))
	require.Equal(t, "1:0 1:1 2:0 ", out.String())
}

// BenchmarkCursorOnKeys compares cursors on several partitions with one on a single partition.
func BenchmarkCursorOnKeys(b *testing.B) {
	const keys = 10_000
	value := strings.Repeat("v", 100)
	for _, topic := range []struct {
		name              string
		before, after     uint32 // partitions
		deletionsPerWrite int
	}{{"one partition", 1, 1, 0}, {"twelve", 12, 12, 0}, {"grown", 1, 4, 0}, {"deletions", 4, 4, 10}} {
		b.Run(topic.name, func(b *testing.B) {
			k := startKeyedTopic(b, topic.before)
			for _, partitions := range []uint32{topic.before, topic.after} {
				k.grow(partitions)
				k.putAll("t", keys, value)
				if topic.deletionsPerWrite > 0 {
					k.putAll("t:1", topic.deletionsPerWrite, value) // so that each deletion covers two partitions
					k.deleteKeys(topic.deletionsPerWrite)
				}
			}
			count := k.count()
			cursors := 0
			run := func(name string, read func(cursor string)) {
				b.Run(name, func(b *testing.B) {
					k.TB = b
					for b.Loop() {
						cursors++
						read(fmt.Sprint("c", cursors))
					}
					b.ReportMetric(float64(b.N*count)/b.Elapsed().Seconds(), "records/s")
				})
			}
			run("Each", func(cursor string) { k.byEach(cursor, count, io.Discard) })
			run("HTTP", func(cursor string) { k.byHTTP(cursor, count, io.Discard) })
			run("command", func(cursor string) { require.NoError(k, k.byCommand(cursor, 0, io.Discard)) })
		})
	}
}
