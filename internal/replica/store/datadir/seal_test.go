package datadir

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/base/files"
)

func FuzzTask(f *testing.F) {
	b, err := files.SealJSON(&Task{Kind: TaskRebuild, Cluster: "c", NodeID: "n1.00000001", Index: 5, Term: 2})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b[:len(b)-10])
	f.Fuzz(func(t *testing.T, line []byte) { fuzzSealed[Task](t, line) })
}

func FuzzScrubNote(f *testing.F) {
	now := time.Unix(1_700_000_000, 5).UTC()
	b, err := files.SealJSON(&ScrubNote{Passes: 3, Finished: now, Began: now, Position: 5, Bytes: 2, Damaged: 1})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b[:len(b)-10])
	f.Fuzz(func(t *testing.T, line []byte) { fuzzSealed[ScrubNote](t, line) })
}

// fuzzSealed reads line as a small file, both unchanged and with a correct checksum. A value that was read
// can be written, and reads back the same.
func fuzzSealed[T any](t *testing.T, line []byte) {
	_ = files.UnsealJSON(line, new(T))
	b := files.Seal(line)
	v, same := new(T), new(T)
	if files.UnsealJSON(b, v) != nil {
		return
	}
	again, err := files.SealJSON(v)
	require.NoError(t, err)
	require.NoError(t, files.UnsealJSON(again, same))
	require.Equal(t, v, same)
}
