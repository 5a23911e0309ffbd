package inspect

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"net"
	"path"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/offline"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

func TestEveryActionHasAName(t *testing.T) { require.NotContains(t, markActions, "") }

// A proxy sends a batch again if its response is lost, so even a log without any failed call has such batches.
func TestOnlyAcceptedRecordsHaveOffsets(t *testing.T) {
	batch := func(producer byte, sequence uint64, p record.Part, values ...string) replica.Batch {
		p.Topic = "orders"
		for _, value := range values {
			rec, err := proto.Marshal(&logv1.Record{Value: []byte(value)})
			require.NoError(t, err)
			p.Records = record.AppendToBatch(p.Records, rec)
			p.Count++
		}
		return replica.Batch{Sequence: replica.Sequence{Producer: [16]byte{producer}, FirstSeq: sequence}, Count: p.Count, Parts: []record.Part{p}}
	}
	withID := record.Part{Key: record.Key{7}}
	got := dumpAfter(t,
		batch(1, 0, record.Part{}, "a", "b"),
		batch(1, 2, withID, "c"),
		batch(1, 2, withID, "c"),
		batch(2, 0, withID, "c"),
		batch(1, 9, record.Part{}, "early"),
		batch(3, 0, record.Part{Conditional: true, Expected: 1}, "late"),
		batch(1, 3, record.Part{}, "d"),
	)
	require.Equal(t, []string{
		`accepted [{"offset":0,"value":{"text":"a"}},{"offset":1,"value":{"text":"b"}}]`,
		`accepted [{"offset":2,"value":{"text":"c"}}]`,
		`repeated [{"value":{"text":"c"}}]`,
		`duplicate [{"value":{"text":"c"}}]`,
		`gap [{"value":{"text":"early"}}]`,
		`conflict [{"value":{"text":"late"}}]`,
		`accepted [{"offset":3,"value":{"text":"d"}}]`,
	}, got)
}

// dumpAfter gives the batches to a new node, and stops it. It returns the verdict and the records of each batch in the dump.
func dumpAfter(t *testing.T, batches ...replica.Batch) (lines []string) {
	const home = "/data"
	disk := memfs.New()
	testutil.Bubble(t, func(t *testing.T) {
		id, err := datadir.LoadNodeID(disk, home, "n1")
		require.NoError(t, err)
		r, err := replica.Open(replica.Config{
			ID: id, FS: disk, Dir: path.Join(home, datadir.Subdir), SegmentBytes: 1 << 20,
			Dial: func(context.Context, string) (net.Conn, error) { return nil, errors.New("alone") },
		})
		require.NoError(t, err)
		stop := testutil.Start(t.Context(), r.Run)
		defer func() { require.NoError(t, errors.Join(stop(), r.Close())) }()
		require.NoError(t, r.Bootstrap(t.Context(), "0f0e0d0c-0b0a-4908-8706-050403020100", []string{id}))
		require.Eventually(t, func() bool { return r.View().IsLeader }, time.Minute, 100*time.Millisecond)
		for _, b := range batches {
			b.Timestamp = time.Now().UnixNano()
			pending, err := r.Submit(b)
			require.NoError(t, err)
			_, _ = pending.Wait(t.Context()) // the dump has the verdict
		}
	})
	stopped, err := offline.Open(disk, home, datadir.Subdir)
	require.NoError(t, err)
	defer func() { require.NoError(t, stopped.Close()) }()
	require.NoError(t, (&Node{Node: stopped}).Dump(t.Context(), DumpOptions{To: math.MaxUint64, Records: true}, func(e *Entry) error {
		for _, b := range e.Batches {
			records, err := json.Marshal(b.Records)
			require.NoError(t, err)
			lines = append(lines, b.Verdict+" "+string(records))
		}
		return nil
	}))
	return lines
}
