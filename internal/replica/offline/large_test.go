package offline_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica"
	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

// startWithLargeRecord returns a server that has a large record at offset 2 of "files".
func startWithLargeRecord(t *testing.T) (_ *server, stored []byte) {
	s := start(t, memfs.New(), nil)
	s.produce("files")
	rec, err := proto.Marshal(&logv1.Record{Value: make([]byte, 1<<20), Timestamp: 1})
	require.NoError(t, err)
	stored = record.AppendToBatch(nil, rec)
	part := record.Part{Topic: "files", Count: 1, Records: stored}
	pending, err := s.Submit(replica.Batch{Count: 1, Parts: []record.Part{part}, Timestamp: time.Now().UnixNano(), IsDeadLetter: true})
	require.NoError(t, err)
	_, err = pending.Wait(t.Context())
	require.NoError(t, err)
	s.produce("files")
	return s, stored
}

// requireLargeRecord checks the record, and the size by which its readers reserve memory.
func (s *server) requireLargeRecord(stored []byte) {
	s.t.Helper()
	_, err := s.ReadIndex(s.t.Context())
	require.NoError(s.t, err)
	require.GreaterOrEqual(s.t, s.Topics().Format(), entry.Format6)
	require.Equal(s.t, len(stored), s.Topics().LargestPart("files"))
	files, err := s.Topics().Find("files")
	require.NoError(s.t, err)
	require.Len(s.t, s.contents()[files.ID].records[2], len(stored)-3)
}

func TestAnImportAndARebuildKnowTheLargestPart(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s, stored := startWithLargeRecord(t)
		s.stop()
		rebuildAndPack(t, s.fs).requireLargeRecord(stored)
	})
	testutil.Bubble(t, func(t *testing.T) {
		s, stored := startWithLargeRecord(t)
		s.reimport().requireLargeRecord(stored)
	})
}

// Only the offset index then shows that the cluster had format 5 or later.
func TestASalvageKnowsTheLargestPartOfALostEntry(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		s, stored := startWithLargeRecord(t)
		h := s.end(true, nil)
		lost := 0
		for _, f := range h.frames {
			if strings.Contains(f.description, fmt.Sprint("format ", entry.NewestFormat)) || record.IsLarge(int(f.size)) {
				h.fs = h.corrupted(t, corruption{f.file, f.at, frameHeader})
				lost++
			}
		}
		require.GreaterOrEqual(t, lost, 2)
		require.Empty(t, salvage(t, h.fs).Lost)
		start(t, h.fs, nil).requireLargeRecord(stored)
	})
}
