package offline_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/entry"
	"github.com/logd-io/logd/internal/replica/state/machine"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
)

var bothTopics = []string{"left", "right"}

// transact writes two records to each of bothTopics, and returns a function that ends the transaction.
func (s *server) transact(id string) (end func(entry.TransactionOp)) {
	call := entry.TransactionCall{ID: id, Timeout: time.Hour}
	send := func(op entry.TransactionOp) {
		call.Op = op
		res, err := s.Transact(s.t.Context(), call)
		require.NoError(s.t, err)
		require.Equal(s.t, machine.Accepted, res.Call.Verdict)
		call.Producer = res.Call.Producer
		call.Ticket = res.Call.Tickets.Calls
	}
	send(entry.InitProducer)
	call.Partitions = bothTopics
	send(entry.AddPartitions)
	call.Partitions = nil
	for _, topic := range bothTopics {
		p := s.part(topic)
		p.Key = record.Key{}
		p.NamesPartition = true
		p.Kafka = &record.KafkaBatch{TransactionalID: id, ProducerID: call.Producer.ID}
		require.NoError(s.t, s.submit(p)[0].Err)
	}
	return send
}

// startWithTransactions returns a server whose topics have, with two records each: a plain part, a commit, an abort, a
// commit that spans the abort, an open transaction, and a plain part.
func startWithTransactions(t *testing.T, packsFirstHalf bool) *server {
	s := start(t, memfs.New(), nil)
	s.produce(bothTopics...)
	s.transact("first")(entry.CommitTransaction)
	abort := s.transact("second")
	if packsFirstHalf {
		s.Packer().FlushSoon()
		time.Sleep(time.Minute)
	}
	s.cannotPack.Set(true)
	commit := s.transact("third")
	abort(entry.AbortTransaction)
	commit(entry.CommitTransaction)
	s.transact("open")
	s.produce(bothTopics...)
	return s
}

var committedOffsets = []record.Offset{0, 1, 2, 3, 6, 7, 10, 11}

// offsetsByTopic waits until nothing is open, and returns the offsets that readers get.
func (s *server) offsetsByTopic() map[string][]record.Offset {
	time.Sleep(5 * time.Second)
	all := map[string][]record.Offset{}
	for _, t := range s.contents() {
		all[t.name] = slices.Sorted(maps.Keys(t.records))
	}
	return all
}

// T3, T7.
func TestAnImportAndARebuildAbortWhatWasOpen(t *testing.T) {
	for _, packs := range []bool{false, true} {
		for _, restore := range []func(*server) *server{
			(*server).reimport,
			func(s *server) *server {
				s.stop()
				requireIntact(s.t, s.fs)
				return rebuildAndPack(s.t, s.fs)
			},
		} {
			testutil.Bubble(t, func(t *testing.T) {
				s := restore(startWithTransactions(t, packs))
				got := s.offsetsByTopic()
				require.Equal(t, committedOffsets, got["left"])
				require.Equal(t, committedOffsets, got["right"])
				s.transact("open")(entry.CommitTransaction)
			})
		}
	}
}

// T2, T7: whichever entry is lost, a salvage shows no aborted or open record, and no part of a transaction alone.
func TestASalvageKeepsWholeTransactions(t *testing.T) {
	for _, packs := range []bool{false, true} {
		var h *history
		testutil.Bubble(t, func(t *testing.T) {
			s := startWithTransactions(t, packs)
			h = &history{fs: s.fs.Kill()}
			s.stop()
			h.readLog(t)
		})
		for _, f := range h.frames[len(h.frames)-16 : len(h.frames)-1] {
			for _, c := range []corruption{f.zeroed(), {f.file, f.at + f.size - 1, 1}} {
				testutil.Bubble(t, func(t *testing.T) {
					time.Sleep(2 * time.Minute) // each bubble's clock begins anew
					h.salvageTransactions(t, c)
				})
			}
		}
	}
}

func (h *history) salvageTransactions(t *testing.T, c corruption) {
	fs := h.corrupted(t, c)
	saved := salvage(t, fs)
	s := start(t, fs, nil)
	got := s.offsetsByTopic()
	for _, topic := range bothTopics {
		require.Subset(t, committedOffsets, got[topic], "%v shows an uncommitted record", c)
		for _, offset := range committedOffsets {
			require.True(t, slices.Contains(got[topic], offset) || isListed(saved, topic, offset), "%v loses offset %d of %s silently", c, offset, topic)
		}
	}
	for _, offset := range []record.Offset{2, 6} {
		require.Equal(t, slices.Contains(got["left"], offset), slices.Contains(got["right"], offset), "%v tears the transaction at offset %d", c, offset)
	}
	s.transact("open")(entry.CommitTransaction)
}
