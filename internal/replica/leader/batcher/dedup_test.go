package batcher

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/commitlog"
)

// rig is a batcher over a real machine and log. The test takes the place of Raft.
type rig struct {
	*Batcher
	t          *testing.T
	m          *machine.Machine
	topics     *catalog.Catalog
	term       uint64
	afterCheck func() // called when the batcher has looked at the machine
}

func newRig(t *testing.T) *rig {
	r := newLegacyRig(t)
	r.apply(newestFormat)
	return r
}

// newLegacyRig returns a rig whose log is empty, and so in format 1.
func newLegacyRig(t *testing.T) *rig {
	log, err := commitlog.Open(commitlog.Options{FS: memfs.New(), Dir: "log", SegmentBytes: 1 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	r := &rig{t: t, m: machine.New(), topics: catalog.New(log), term: 1, afterCheck: func() {}}
	r.Batcher = New(Config{State: r, Topics: r.topics, Log: log, Term: func() uint64 { return r.term }, MaxBytes: 1 << 30, Metrics: NewMetrics(nil)})
	return r
}

func (r *rig) LockMachine() *machine.Machine { return r.m }
func (r *rig) UnlockMachine()                { r.afterCheck() }

func (r *rig) apply(data []byte) (result machine.Result) {
	log, index := r.cfg.Log, r.m.Applied+1
	require.NoError(r.t, log.Append([]commitlog.Entry{{Index: index, Term: r.term, Data: data}}))
	_, err := r.m.Apply(index, r.term, false, data, &result)
	require.NoError(r.t, err)
	log.SetCommitted(index)
	if len(result.Accepted) > 0 {
		require.NoError(r.t, log.Publish(result.Accepted))
	}
	r.topics.Load(r.m)
	r.locate(result.Outcomes)
	return result
}

func (r *rig) submit(b Batch) *PendingBatch {
	r.t.Helper()
	p, err := r.Submit(b)
	require.NoError(r.t, err)
	return p
}

// submitWithoutDigests queues a batch as leaders did before format 3.
func (r *rig) submitWithoutDigests(b Batch) {
	r.t.Helper()
	r.submit(b).batch.digests = nil
}

// commit applies the queued batches.
func (r *rig) commit() {
	for _, pr := range r.takeRound() {
		outcomes := r.apply(pr.encode()).Outcomes
		r.release(pr.waiting...)
		pr.decide(outcomes, r.m.Next)
		close(pr.done)
	}
}

func (r *rig) produce(b Batch) Result {
	r.t.Helper()
	p := r.submit(b)
	r.commit()
	res, err := p.Result()
	require.NoError(r.t, err)
	return res
}

func (r *rig) refusal(b Batch) error {
	_, err := r.Submit(b)
	return err
}

// failure commits a batch, and returns the error of its outcome.
func (r *rig) failure(b Batch) error {
	r.t.Helper()
	p := r.submit(b)
	r.commit()
	_, err := p.Result()
	return err
}

func field(number protowire.Number, value string) string {
	return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), value))
}

// legacyWithID and groupWithID return batches that all have the same request id.
func legacyWithID(value string) Batch {
	return withRequestID(withRecords(Batch{Count: 1}, records(field(1, value))), record.Key{1})
}

func groupWithID(value string, topics ...string) Batch {
	b := Batch{Count: uint32(len(topics))}
	for i, topic := range topics {
		b.Parts = append(b.Parts, record.Part{Topic: topic, Count: 1, Records: records(field(1, value)), Joined: i > 0})
	}
	return withRequestID(b, record.Key{1})
}

func withDone(b Batch) Batch {
	b.Parts[0].Done = &record.Mark{Consumer: record.Consumer{Topic: "in", Name: "c"}, Action: record.Done}
	return b
}

var enableTopics = entry.SetLimits(entry.Limits{Max: 9})

func TestARetryIsComparedAsAReaderSeesIt(t *testing.T) {
	value, key, a, b := field(1, "v"), field(5, "k"), field(6, field(1, "a")+field(2, "1")), field(6, field(1, "b"))
	for other, same := range map[string]bool{
		b + a + key + value: true,
		value + key + a + b + "\x38\x09" + field(99, "x"):       true, // a timestamp and an unknown field
		field(1, "overridden") + value + key + a + b:            true,
		value + key + a + field(6, field(2, "")+field(1, "b")):  true,
		value + key + a + b + field(1, "w"):                     false,
		value + a + b:                                           false,
		value + key + a:                                         false,
		value + key + a + a + b:                                 false,
		value + key + a + field(6, field(1, "b")+field(2, "2")): false,
		"": false,
	} {
		require.Equal(t, same, hasSameRecords(records(value+key+a+b), records(other)), "%q", other)
	}
	require.True(t, hasSameRecords(records(""), records(field(1, "")+field(5, ""))), "an empty field equals an absent one")
	require.False(t, hasSameRecords(records(value), records(value, value)))
}

func TestARequestIDIsForOneRecord(t *testing.T) {
	r := newRig(t)
	r.submit(withRecords(Batch{Count: 1}, records("")))
	r.submitWithoutDigests(legacyWithID("one"))
	require.Equal(t, apierr.RequestIDReused{Offset: 1}, r.failure(legacyWithID("two")), "the first use was in flight")
	require.True(t, r.produce(legacyWithID("one")).Duplicate)
	require.Empty(t, r.inFlight.requests, "also if no caller asks for the result")
	require.Equal(t, apierr.RequestIDReused{Offset: 1}, r.failure(legacyWithID("two")))
	r.cfg.Log.SetLowest(2)
	require.EqualValues(t, 1, r.produce(legacyWithID("two")).FirstOffset, "a deleted record counts as equal")
	require.EqualValues(t, 2, r.m.Next)
}

func TestARequestIDIsFreeAfterItsRecordWasRefused(t *testing.T) {
	r, refused := newRig(t), legacyWithID("one")
	refused.Producer, refused.FirstSeq = [16]byte{1}, 7
	r.submit(refused)
	r.commit()
	require.False(t, r.produce(legacyWithID("two")).Duplicate)
}

// A new leader may apply the first use of a request id only after it has queued the second.
func TestAReusedRequestIDIsFoundAfterTheCommit(t *testing.T) {
	r := newRig(t)
	p := r.submit(legacyWithID("two"))
	first := proposalOf(legacyWithID("one"))
	first.waiting[0].batch.digests = nil // as before format 3, so the leader compares the records
	r.apply(first.encode())
	r.commit()
	_, err := p.Wait(t.Context())
	require.Equal(t, apierr.RequestIDReused{}, err)

	require.Equal(t, apierr.RequestIDReused{}, r.produce(groupWithID("two", "default")).Parts[0].Err)
	require.Equal(t, []PartResult{{Duplicate: true}}, r.produce(groupWithID("one", "default")).Parts)
	require.Equal(t, apierr.OutcomeUnknown{Topic: "default"}, r.produce(groupWithID("one", "a", "default")).Parts[1].Err)
	require.Equal(t, &TopicError{Topic: "default", Verdict: machine.KeyReused, Part: 1}, r.produce(groupWithID("two", "a", "default")).Parts[0].Err)
}

// I32: the machine never sees the done of a group whose request id belongs to other records.
func TestAReusedRequestIDFinishesNoInput(t *testing.T) {
	r := newRig(t)
	conflict, output := groupWithID("A", "out"), withDone(groupWithID("B", "out"))
	conflict.Parts[0].Conditional, conflict.Parts[0].Expected = true, 7
	r.submit(conflict)
	require.Equal(t, apierr.RequestIDReused{UnderWay: true}, r.refusal(output))
	r.commit()
	require.NoError(t, r.refusal(output), "the other records were refused")
	r.commit()

	r.submit(groupWithID("A", "out"))
	r.submit(groupWithID("B", "out"))
	require.Equal(t, apierr.RequestIDReused{UnderWay: true}, r.refusal(output), "equal records in flight do not hide earlier ones")
	r.commit()
	require.Equal(t, apierr.RequestIDReused{}, r.refusal(output))

	output.Producer = [16]byte{1}
	require.Equal(t, apierr.RequestIDReused{}, r.produce(output).Parts[0].Err)
	require.Equal(t, 1, r.m.Producers(), "the sequence advances")
	require.False(t, output.Parts[0].Refused, "the caller's parts stay unchanged")
}

// I32: another leader gives the request id to other records after the check, and before the batch is queued.
func TestARequestIDThatIsReusedAfterItsCheckFinishesNoInput(t *testing.T) {
	r := newRig(t)
	r.afterCheck = func() {
		r.term = 3
		r.apply(proposalOf(groupWithID("A", "out")).encode())
	}
	p := r.submit(withDone(groupWithID("B", "out")))
	require.Empty(t, r.takeRound())
	_, err := p.Result()
	require.ErrorIs(t, err, apierr.OutcomeUnknown{})
	require.Empty(t, r.inFlight.requests)
}
