package machine

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/wire/record"
)

// newAudit has the topic audit with one record.
func newAudit(t *testing.T, c record.TopicConfig) *testMachine {
	d := newWithTopics(t, highLimits)
	d.apply(entry.SetFormat(entry.FormatExtended, highLimits))
	require.Equal(t, Accepted, d.applyChange(entry.TopicChange{Op: entry.Create, Name: "audit", Config: c}))
	require.Equal(t, Accepted, d.write(0, partWithWriter()))
	return d
}

func (d *testMachine) audit() Topic {
	t, _ := d.Topic("audit")
	return t
}

func partWithWriter() record.Part {
	p := record.Part{Topic: "audit", Count: 1, Records: []byte{0}}
	p.AddWriter("ann")
	return p
}

// auditUpdate sets the fields that c has, and those in zeroed.
func auditUpdate(c record.TopicConfig, zeroed record.TopicFields) entry.TopicChange {
	return entry.TopicChange{Op: entry.Update, Name: "audit", Config: c, Fields: c.NonZero() | zeroed}
}

func TestAppendOnlyJudgesChangesThatTheLeaderLetPass(t *testing.T) {
	type config = record.TopicConfig
	forever := config{AppendOnly: true}
	aged := config{AppendOnly: true, RetainAge: time.Hour}
	for name, tc := range map[string]struct {
		from   config
		change entry.TopicChange
		want   Verdict
	}{
		"a first age":         {forever, auditUpdate(config{RetainAge: time.Hour}, 0), AppendOnly},
		"a shorter age":       {aged, auditUpdate(config{RetainAge: time.Minute}, 0), AppendOnly},
		"a size":              {aged, auditUpdate(config{RetainSize: 1 << 20}, 0), AppendOnly},
		"newest":              {aged, auditUpdate(config{Keys: record.KeysNewest}, 0), AppendOnly},
		"clearing in passing": {aged, auditUpdate(config{}, record.AllTopicFields), AppendOnly},
		"a trim":              {aged, entry.TopicChange{Op: entry.Trim, Name: "audit", Floor: 1, First: 1}, AppendOnly},
		"a deletion":          {aged, entry.TopicChange{Op: entry.Delete, Name: "audit"}, AppendOnly},
		"a start":             {aged, entry.TopicChange{Op: entry.Start, Name: "audit", First: 9}, AppendOnly},
		"an earlier topic":    {aged, entry.TopicChange{Op: entry.Delete, Name: "audit", ID: 99}, NotFound},
		"a size came first":   {config{RetainSize: 1 << 20}, auditUpdate(forever, 0), Stale},
		"default":             {aged, entry.TopicChange{Op: entry.Update, Name: "default", Config: forever, Fields: record.SetsAppendOnly}, Refused},
		"the same again":      {aged, auditUpdate(aged, record.AllTopicFields), Accepted},
		"a longer age":        {aged, auditUpdate(config{RetainAge: 2 * time.Hour}, 0), Accepted},
		"no age":              {aged, auditUpdate(config{}, record.SetsRetainAge), Accepted},
		"history":             {aged, auditUpdate(config{Keys: record.KeysHistory}, 0), Accepted},
		"clearing":            {aged, auditUpdate(config{}, record.SetsAppendOnly), Accepted},
	} {
		d := newAudit(t, tc.from)
		want := d.audit()
		require.Equal(t, tc.want, d.applyChange(tc.change), name)
		if tc.want == Accepted {
			require.Equal(t, tc.from.With(tc.change.Config, tc.change.Fields), d.audit().Config, name)
		} else {
			require.Equal(t, want, d.audit(), name)
		}
	}
}

func TestAppendOnlyTakesOnlyMarkedParts(t *testing.T) {
	d := newAudit(t, record.TopicConfig{Keys: record.KeysHistory})
	earlier := partFor("audit")
	earlier.Key = record.Key{1}
	require.Equal(t, Accepted, d.write(0, earlier))
	d.applyChange(auditUpdate(record.TopicConfig{AppendOnly: true}, 0))

	require.Equal(t, Duplicate, d.write(0, earlier))
	require.Equal(t, LacksWriter, d.write(0, partFor("other"), joinedPartFor("audit")))
	require.Equal(t, Accepted, d.write(0, partWithWriter()))
	deletion := partWithWriter()
	deletion.Records = record.AppendToBatch(nil, record.Tombstone([]byte("k"), 1))
	require.Equal(t, AppendOnly, d.write(0, deletion), "a writer has deleted a key")
	deletion.IsExempt = true
	require.Equal(t, Accepted, d.write(0, deletion))

	d.applyChange(auditUpdate(record.TopicConfig{AppendOnly: true}, 0))
	d.restart()
	require.EqualValues(t, 2, d.audit().AppendOnlyFrom)
	d.applyChange(auditUpdate(record.TopicConfig{}, record.SetsAppendOnly))
	require.Zero(t, d.audit().AppendOnlyFrom)
}

func TestAppendOnlyIgnoresTheDeletionsInFlight(t *testing.T) {
	for _, was := range []record.TopicConfig{{}, {RetainAge: time.Hour}, {RetainSize: 1}, {RetainSize: 1, KeepUnfinished: true}} {
		d := newAudit(t, was)
		require.Equal(t, Accepted, d.applyChange(auditUpdate(record.TopicConfig{AppendOnly: true}, record.AllTopicFields)))
		d.apply(entry.SetLowest(1))
		d.apply(entry.SetFloors([]entry.Floor{{Age: time.Hour, Position: 1}}))
		d.apply(entry.CutTopics([]entry.Cut{{Topic: d.audit().ID, Floor: 1, Config: was}}))
		d.apply(entry.ChangeKeep(entry.Keep{Op: entry.RaiseFloor, Topic: "audit", Config: was, To: entry.Boundary{Position: 1, Offset: 1}}))
		require.Zero(t, d.audit().Floor, was)
	}
	d := newAudit(t, record.TopicConfig{AppendOnly: true, RetainAge: time.Hour})
	d.apply(entry.SetFloors([]entry.Floor{{Age: time.Hour, Position: 1}}))
	require.EqualValues(t, 1, d.audit().Floor, "its own age applies")
}
