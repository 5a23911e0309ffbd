package e2e_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/test/harness"
	"github.com/logd-io/logd/test/history/linear"
)

// Conditional batches, deletions and reads by key are linearizable under the faults of TestChaos, while compaction runs and
// key files get lost.
func TestChaosOverKeys(t *testing.T) {
	suite.Join(t, "e2e")
	t.Parallel()
	w, injectFaults := prepareChaos(t)
	k := w.startKeyLoad()
	k.damageKeyFiles(w.leader())
	k.more()
	leader := w.leader()
	k.damageKeyFiles(w.Nodes...)
	require.NoError(t, leader.Kill())
	k.more()
	require.NoError(t, leader.Start())
	require.NoError(t, w.NodeReady(w.ctx, leader))
	injectFaults(new(workload))
	k.finish()
}

const (
	historyTopic, newestTopic = "accounts", "prices"
	// No batch spans two groups of keys, so each group's history is checked alone. Some groups are busy; others rest in packs.
	keyGroupBits = 5
)

func keysOfGroup(group int) []linear.Key {
	a, b := fmt.Sprint("a", group), fmt.Sprint("\xff/\x00", group)
	return []linear.Key{{Topic: historyTopic, Name: a}, {Topic: historyTopic, Name: b}, {Topic: newestTopic, Name: a}}
}

// keyLoad is clients that record their calls. They keep no session, so only `linearizable` makes their reads current.
type keyLoad struct {
	w       *world
	proxies []logv1.KeysClient
	began   time.Time
	stop    func()

	mu      sync.Mutex // guards all below
	calls   [1 << keyGroupBits][]linear.KeyCall
	results [linear.GotHistory + 1]int
	offsets map[linear.Key]uint64 // the highest that any client has learned
}

func (w *world) startKeyLoad() *keyLoad {
	k := &keyLoad{w: w, began: time.Now(), offsets: map[linear.Key]uint64{}}
	for _, p := range w.Proxy {
		k.proxies = append(k.proxies, logv1.NewKeysClient(w.naiveTo(p)))
	}
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(w.ctx)
	k.stop = func() { cancel(); wg.Wait() }
	w.t.Cleanup(k.stop)
	for topic, mode := range map[string]logv1.KeyMode{historyTopic: logv1.KeyMode_KEY_MODE_HISTORY, newestTopic: logv1.KeyMode_KEY_MODE_NEWEST} {
		require.NoError(w.t, w.askAny(ctx, "admin", func(ctx context.Context, conn grpc.ClientConnInterface) error {
			_, err := logv1.NewTopicsClient(conn).CreateTopic(ctx, &logv1.CreateTopicRequest{Topic: topic, Keys: mode, TombstoneSeconds: 1})
			return ignoreReason(apierr.ReasonTopicExists, err)
		}))
	}
	wg.Go(func() { // an erasure forces a flush, after which both topics are soon due
		for ; ctx.Err() == nil; harness.Sleep(ctx, time.Second) {
			_ = w.askAny(ctx, "admin", func(ctx context.Context, conn grpc.ClientConnInterface) error { // finish checks the effect
				_, err := logv1.NewTopicsClient(conn).Erase(ctx, &logv1.EraseRequest{Topic: newestTopic})
				return err
			})
		}
	})
	for range 8 {
		wg.Go(func() {
			for ; ctx.Err() == nil; harness.Sleep(ctx, rand.N(30*time.Millisecond)) {
				if group := rand.IntN(1 << rand.IntN(keyGroupBits+1)); rand.IntN(2) == 0 {
					k.write(ctx, group)
				} else {
					_ = k.read(ctx, group, keysOfGroup(group)[rand.IntN(3)], rand.IntN(3) == 0) // it has no effect
				}
			}
		})
	}
	k.more()
	return k
}

func (k *keyLoad) anyProxy() logv1.KeysClient { return k.proxies[rand.IntN(len(k.proxies))] }

func (k *keyLoad) record(group int, c linear.KeyCall) {
	c.End = time.Since(k.began)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.calls[group] = append(k.calls[group], c)
	k.results[c.Result]++
	for _, w := range c.Writes {
		if c.Result == linear.Written {
			k.offsets[w.Key] = max(k.offsets[w.Key], w.Offset)
		}
	}
}

func (k *keyLoad) read(ctx context.Context, group int, key linear.Key, wantsAll bool) error {
	c := linear.KeyCall{Start: time.Since(k.began), Result: linear.GotNewest, Key: key}
	var records []*logv1.Record
	if wantsAll {
		resp, err := k.anyProxy().Read(ctx, &logv1.ReadKeyRequest{Topic: key.Topic, Key: []byte(key.Name), Linearizable: true})
		if err != nil {
			return err
		}
		records = resp.GetRecords()
		if key.Topic == historyTopic { // deletions keep it far below a page
			c.Result = linear.GotHistory
		}
	} else if resp, err := k.anyProxy().Get(ctx, &logv1.GetKeyRequest{Topic: key.Topic, Key: []byte(key.Name), Linearizable: true}); err == nil {
		records = append(records, resp.GetRecord())
	} else if apierr.ReasonOf(err) != apierr.ReasonKeyNotFound {
		return err
	}
	for _, r := range records {
		c.Found = append(c.Found, linear.Version{Value: string(r.GetValue()), Offset: r.GetOffset()})
	}
	k.record(group, c)
	return nil
}

func (k *keyLoad) randomWrite(key linear.Key) (linear.Write, *logv1.KeyRecords) {
	w, part := linear.Write{Key: key}, &logv1.KeyRecords{Topic: key.Topic, Key: []byte(key.Name), Delete: rand.IntN(6) == 0}
	if !part.Delete {
		w.Value = fmt.Sprint(rand.Uint64())
		part.Records = []*logv1.Record{{Value: []byte(w.Value)}}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if offset, isKnown := k.offsets[key]; isKnown && rand.IntN(2) == 0 {
		w.If, w.Expected, part.Condition = linear.IfOffset, offset, &logv1.KeyCondition{Expected: &logv1.KeyCondition_Offset{Offset: offset}}
		return w, part
	}
	w.If = rand.N(linear.IfOffset)
	if w.If != linear.Always {
		part.Condition = &logv1.KeyCondition{Expected: &logv1.KeyCondition_Exists{Exists: w.If == linear.IfExists}}
	}
	return w, part
}

// write retries a batch under one request id until it has a result.
func (k *keyLoad) write(ctx context.Context, group int) {
	c, req := linear.KeyCall{Start: time.Since(k.began), Result: linear.Unknown}, new(logv1.AppendKeysRequest)
	for _, i := range rand.Perm(3)[:1+rand.IntN(3)] {
		w, part := k.randomWrite(keysOfGroup(group)[i])
		c.Writes, req.Parts = append(c.Writes, w), append(req.Parts, part)
	}
	ctx = metadata.AppendToOutgoingContext(ctx, "logd-request-id", fmt.Sprint(rand.Uint64()))
	mayBeInFlight := false // such an attempt can still succeed after a retry's conflict
	_ = harness.Until(ctx, func() error {
		offsets, err := sendKeys(ctx, k.anyProxy(), req)
		info, _ := apierr.From(err)
		conflict, isConflict := errors.AsType[apierr.KeyConflict](info.Err())
		switch {
		case err == nil:
			for i, offset := range offsets {
				c.Result, c.Writes[i].Offset = linear.Written, offset
			}
		case !isConflict:
			retry := apierr.RetryOf(info.Reason)
			mayBeInFlight = mayBeInFlight || retry != apierr.RetryLater && retry != apierr.RetryElsewhere
			return err
		case !mayBeInFlight:
			c.Result, c.Key = linear.Conflict, (linear.Key{Topic: conflict.Topic, Name: conflict.Key})
			if conflict.Exists {
				c.Found = []linear.Version{{Offset: conflict.Offset}}
			}
		}
		return nil
	})
	k.record(group, c)
}

// sendKeys waits for a proxy that restarts: each unknown outcome makes the search longer.
func sendKeys(ctx context.Context, proxy logv1.KeysClient, req *logv1.AppendKeysRequest) ([]uint64, error) {
	if p := req.Parts[0]; p.Delete && len(req.Parts) == 1 {
		resp, err := proxy.Delete(ctx, &logv1.DeleteKeyRequest{Topic: p.Topic, Key: p.Key, Condition: p.Condition}, grpc.WaitForReady(true))
		return []uint64{resp.GetOffset()}, err
	}
	resp, err := proxy.Append(ctx, req, grpc.WaitForReady(true))
	return resp.GetOffsets(), err
}

// more waits for further calls with each definite result.
func (k *keyLoad) more() {
	k.mu.Lock()
	before := k.results
	k.mu.Unlock()
	k.w.until("calls on keys succeed", func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		for result, n := range k.results {
			if linear.Result(result) != linear.Unknown && n < before[result]+30 {
				return fmt.Errorf("the results went from %v to %v", before, k.results)
			}
		}
		return nil
	})
}

// damageKeyFiles removes or overwrites every key file of the nodes.
func (k *keyLoad) damageKeyFiles(nodes ...*harness.Node) {
	for _, n := range nodes {
		k.w.until(n.Name+" loses its key files", func() error {
			files, err := filepath.Glob(filepath.Join(n.DataDir, "raft", "packs", "*.keys"))
			if len(files) == 0 {
				return errors.New("it has none")
			}
			for _, file := range files {
				if info, gone := os.Stat(file); gone == nil && rand.IntN(2) == 0 {
					err = errors.Join(err, os.Truncate(file, 0), os.Truncate(file, info.Size()))
				} else {
					err = errors.Join(err, os.Remove(file))
				}
			}
			return err
		})
	}
}

// finish reads every key, and checks the histories.
func (k *keyLoad) finish() {
	w, topics := k.w, logv1.NewTopicsClient(k.w.naive())
	k.more()
	for _, topic := range []string{historyTopic, newestTopic} {
		w.until(topic+" is compacted", func() error {
			if _, err := topics.Consume(w.ctx, &logv1.TopicConsumeRequest{Topic: topic, Offset: rand.Uint64N(50)}); apierr.ReasonOf(err) != apierr.ReasonCompacted {
				return errors.Join(errors.New("a read has met no hole"), err)
			}
			return nil
		})
	}
	k.stop()
	for group := range k.calls {
		for _, key := range keysOfGroup(group) {
			w.until("every key is readable", func() error { return k.read(w.ctx, group, key, true) })
		}
		if result := linear.CheckKeys(k.calls[group], waitTimeout); result != "Ok" {
			for _, c := range k.calls[group] {
				w.t.Logf("%+v", c)
			}
			w.t.Fatalf("the history of keys is not shown to be linearizable: %s", result)
		}
	}
	w.t.Logf("written, unknown, conflicts, reads of the newest, reads of all: %v", k.results)

	// The check is worth something only if it rejects this history with one read moved before its write.
	calls := k.calls[0]
	early := &calls[slices.IndexFunc(calls, func(c linear.KeyCall) bool { return c.Result == linear.GotNewest && c.Found != nil })]
	early.Start, early.End = 0, 0
	require.EqualValues(w.t, "Illegal", linear.CheckKeys(calls, waitTimeout))
}
