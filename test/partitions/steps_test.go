package partitions

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
)

// steps are the calls that a seed chooses from. One that comes twice is twice as likely.
var steps = []func(*world){
	(*world).put, (*world).putInPartition, (*world).delete, (*world).writeThroughKafka, (*world).writeThroughKafka,
	(*world).readVersions, (*world).putIfUnchanged, (*world).putIfUnchanged, (*world).putIfExistence, (*world).work,
	(*world).switchCompression, (*world).transact, (*world).transact, (*world).restartMirror,
}

// play runs rounds of random steps, each with one rare event at a random place. Every seed has all these events.
func (w *world) play(stepsPerRound int) {
	events := []func(){func() { w.grow(2) }, func() { w.grow(6) }, w.compact, w.elect, w.restore, w.replaceStandby, w.createQueues}
	w.rand.Shuffle(len(events), func(i, j int) { events[i], events[j] = events[j], events[i] })
	for _, event := range append(events, w.elect) {
		at := w.rand.IntN(stepsPerRound)
		for i := range stepsPerRound {
			if i == at {
				event()
			}
			steps[w.rand.IntN(len(steps))](w)
		}
		w.check()
	}
	w.failOver()
	w.setCompression(true)
	// A follower stops reading once it has what it expects. A last value of each key reveals any record that it has too many.
	for i := range keyCount {
		w.putAll([]write{{keyName(i), w.newValue()}}, func(*twin) string { return "" })
	}
	w.check()
	w.drainQueues()
	w.requireCompressedParts()
}

func (w *world) replaceStandby() {
	w.failOver()
	w.addStandby()
}

func (w *world) put() {
	writes := w.someWrites(4)
	w.logf("put %v", writes)
	w.putAll(writes, func(*twin) string { return "" })
}

func (w *world) putInPartition() {
	writes, n := w.someWrites(2), w.rand.Uint32N(42)
	w.logf("put %v into partition %d modulo their number", writes, n)
	w.putAll(writes, func(tw *twin) string { return fmt.Sprint(":", n%tw.partitions) })
}

// putAll appends to both topics of each twin, under their names with the suffix.
func (w *world) putAll(writes []write, suffix func(*twin) string) {
	var records []*logv1.Record
	for _, r := range writes {
		padded := r.record()
		padded.Headers = w.padding()
		records = append(records, padded)
		w.model.write(r)
		w.model.jobs.add(r)
	}
	for _, tw := range w.twins {
		keys, jobs := w.client.Topic(tw.name+suffix(tw)), w.client.Topic(tw.jobTopic()+suffix(tw))
		_, err := w.client.ProduceWith(w.ctx, client.ProduceOptions{}, keys.Part(records...), jobs.Part(records...))
		require.NoError(w.t, err, tw.name)
	}
}

func (w *world) delete() {
	key := w.someKey()
	w.logf("delete %s", key)
	w.model.write(write{key, tombstone})
	for _, tw := range w.twins {
		_, err := w.client.Topic(tw.name).Key(key).Delete(w.ctx, "")
		require.NoError(w.t, err, tw.name)
	}
}

// version is what a client keeps of a read by key, for a later condition.
type version struct {
	value string
	found *logv1.KeyResult
	etag  string
}

// readVersions also compares the reads by key with the model.
func (w *world) readVersions() {
	w.logf("read all keys")
	for i := range keyCount {
		w.readVersion(keyName(i))
	}
}

func (w *world) readVersion(key string) {
	want := w.model.newest(key)
	for _, tw := range w.twins {
		found, err := w.client.Topic(tw.name).Key(key).Linearizable().Find(w.ctx)
		resp := w.request(http.MethodGet, tw, "/keys/"+key+"?linearizable=true", "")
		if want == tombstone {
			require.Equal(w.t, apierr.ReasonKeyNotFound, apierr.ReasonOf(err), "key %s of %s: %v, %v", key, tw.name, found, err)
			require.Equal(w.t, http.StatusNotFound, resp.status, "key %s of %s: %s", key, tw.name, resp.body)
			continue
		}
		require.NoError(w.t, err, "key %s of %s", key, tw.name)
		require.Equal(w.t, want, string(found.GetRecord().GetValue()), "key %s of %s", key, tw.name)
		require.Equal(w.t, want, resp.body, "key %s of %s", key, tw.name)
		tw.versions[key] = version{want, found, resp.header.Get("ETag")}
	}
}

// putIfUnchanged writes or deletes a key on the condition that it is still as it was last read, which may be long ago.
func (w *world) putIfUnchanged() {
	r, usesHTTP := w.someChange(), w.rand.IntN(2) == 0
	w.awaitKey(r.key)
	seen, isKnown := w.twins[0].versions[r.key]
	if !isKnown {
		w.readVersion(r.key)
		return
	}
	w.logf("write %v if it still has %s; HTTP: %t", r, seen.value, usesHTTP)
	w.decide(r, w.model.newest(r.key) == seen.value, func(tw *twin) bool {
		if usesHTTP {
			return w.writeOverHTTP(tw, r, "If-Match", tw.versions[r.key].etag)
		}
		return w.writeIf(w.client.Topic(tw.name).Key(r.key).IfFound(tw.versions[r.key].found), r)
	})
}

func (w *world) putIfExistence() {
	r, mustExist := w.someChange(), w.rand.IntN(2) == 0
	w.awaitKey(r.key)
	w.logf("write %v if its existence is %t", r, mustExist)
	exists := w.model.newest(r.key) != tombstone
	w.decide(r, exists == mustExist, func(tw *twin) bool {
		key := w.client.Topic(tw.name).Key(r.key)
		if mustExist {
			return w.writeIf(key.IfExists(), r)
		}
		return w.writeIf(key.IfAbsent(), r)
	})
}

// someChange returns a new value, or sometimes a deletion.
func (w *world) someChange() write {
	if w.rand.IntN(4) == 0 {
		return write{w.someKey(), tombstone}
	}
	return write{w.someKey(), w.newValue()}
}

// decide requires the same verdict on a conditional write from each twin.
func (w *world) decide(r write, want bool, isAccepted func(*twin) bool) {
	for _, tw := range w.twins {
		require.Equal(w.t, want, isAccepted(tw), "whether %s accepts %v", tw.name, r)
	}
	if want {
		w.model.write(r)
	}
}

func (w *world) writeIf(key client.Key, r write) (isAccepted bool) {
	part := key.Part(r.record())
	if r.value == tombstone {
		part = key.DeletePart()
	}
	_, err := w.client.AppendKeysWith(w.ctx, "", "", part)
	if apierr.ReasonOf(err) == apierr.ReasonConflict {
		return false
	}
	require.NoError(w.t, err, part.GetTopic())
	return true
}

func (w *world) grow(partitions uint32) {
	tw := w.growing
	tw.partitions = max(partitions, tw.partitions+1)
	w.logf("grow to %d partitions", tw.partitions)
	for _, name := range []string{tw.name, tw.jobTopic()} {
		_, err := w.client.Topic(name).Set(w.ctx, client.TopicSettings{Partitions: &tw.partitions})
		require.NoError(w.t, err)
	}
	w.kafka.Close() // a new client knows the new partitions at once
	w.connectKafka()
}

// compact packs and compacts the topics with keys. At all other times their lag forbids that, so followers can miss nothing.
func (w *world) compact() {
	w.endTransaction()
	w.checkFollowers()
	w.logf("compact")
	w.model.compact()
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	w.setCompactionLag(0)
	var erasures []client.Erasure
	for _, tw := range w.twins {
		e, err := w.client.Topic(tw.name).Compact(ctx)
		require.NoError(w.t, err)
		erasures = append(erasures, e)
	}
	for _, e := range erasures {
		require.NoError(w.t, w.client.WaitErased(ctx, e.ID))
	}
	w.setCompactionLag(noCompaction)
	// With one partition, compaction leaves no replaced value. Tombstones stay for their age, also before a later value.
	hasValue := map[string]bool{}
	for _, r := range w.scan(w.twins[0]) {
		require.False(w.t, hasValue[r.key], "compaction has left a value of key %s before %s", r.key, r.value)
		hasValue[r.key] = r.value != tombstone
	}
}

func (w *world) setCompactionLag(lag time.Duration) {
	for _, tw := range w.twins {
		_, err := w.client.Topic(tw.name).Set(w.ctx, client.TopicSettings{CompactionLag: &lag})
		require.NoError(w.t, err)
	}
}

// elect restarts the leader. The next one knows neither whose turn it is nor its leases' keys, and its streams move.
func (w *world) elect() {
	ctx, cancel := context.WithTimeout(w.ctx, patience)
	defer cancel()
	leader, err := w.cluster.WaitLeader(ctx)
	require.NoError(w.t, err)
	w.logf("restart the leader %s", leader.Name)
	leader.Stop()
	require.NoError(w.t, leader.Revive())
	require.Eventually(w.t, func() bool { return leader.Agent().View().Ready }, patience, 5*time.Millisecond)
	require.NoError(w.t, w.cluster.Ready(ctx))
}
