package main

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

func TestCheckCatchesALostAndAChangedRecord(t *testing.T) {
	m := &topic{name: "a", records: []fate{{}, {}, {isErased: true}}}
	read := func(offset uint64) *logv1.Record { return &logv1.Record{Offset: offset, Value: m.value(offset)} }
	changed := read(1)
	changed.Value[valueSize-1] ^= 1

	require.NoError(t, m.checkRecord(1, read(1)))
	require.ErrorContains(t, m.checkRecord(1, changed), "has changed")
	require.ErrorContains(t, m.checkRecord(1, &logv1.Record{Offset: 1, Value: m.value(0)}), "has changed")
	require.ErrorContains(t, m.checkRecord(0, read(1)), "is lost")
	require.ErrorContains(t, m.checkRecord(0, nil), "is lost")
	require.ErrorContains(t, m.checkRecord(2, read(2)), "not erased")
	require.ErrorContains(t, m.checkRecord(3, read(3)), "never sent")
}

func TestCheckCatchesALostJob(t *testing.T) {
	for _, unfinished := range []fate{{}, {isScheduled: true}} {
		m := &topic{name: "a", records: []fate{unfinished, {isDelivered: true}}}
		_, err := m.checkJobs(map[uint64]*logv1.Record{0: {Value: m.value(0)}}, 2)
		require.NoError(t, err)
		_, err = m.checkJobs(nil, 2)
		require.ErrorContains(t, err, "is lost")
	}
}

func TestCheckCatchesLossAtEitherEnd(t *testing.T) {
	const mayGo, sent = 100, 5000
	for _, m := range []*topic{
		{name: "trimmed", age: forever, trimmed: mayGo},
		{name: "age", age: 2 * time.Hour},
		{name: "size", size: (sent-mayGo+batchSize)*recordSize - 1},
	} {
		m.records = append(
			slices.Repeat([]fate{{sentAt: time.Now().Add(-3 * time.Hour)}}, mayGo),
			slices.Repeat([]fate{{sentAt: time.Now().Add(-time.Minute)}}, sent-mayGo)...)
		require.NoError(t, m.checkRange(client.Offsets{Lowest: mayGo, Next: sent}, sent))
		require.ErrorContains(t, m.checkRange(client.Offsets{Lowest: mayGo + 1, Next: sent}, sent), "lost", m.name)
		require.ErrorContains(t, m.checkRange(client.Offsets{Lowest: mayGo, Next: sent - 1}, sent), "lost", m.name)
	}
}
