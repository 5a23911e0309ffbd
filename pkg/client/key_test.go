package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestKeysInACluster(t *testing.T) {
	t.Parallel()
	cluster := clustertest.Start(t)
	c := clustertest.Dial(t, cluster)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	topic := c.Topic("t")
	kept, gone := topic.Key("\x00\xff/ä"), topic.Key("gone")
	offset := func(offset uint64, err error) int {
		t.Helper()
		require.NoError(t, err)
		return int(offset)
	}
	reason := func(_ any, err error) apierr.Reason { return apierr.ReasonOf(err) }
	history := func(k client.Key) (offsets []int) {
		for r, err := range k.HistoryWith(ctx, client.HistoryOptions{PageSize: 1}) {
			offsets = append(offsets, offset(r.GetOffset(), err))
		}
		return offsets
	}

	require.Equal(t, apierr.ReasonKeysDisabled, reason(kept.Append(ctx, "", record(0))), "it must not create a topic without keys")
	require.Empty(t, reason(topic.Ensure(ctx, client.TopicSettings{})))
	require.Equal(t, 1, offset(kept.Append(ctx, "", record(0), record(1))))
	require.Equal(t, []int{0, 1}, history(kept))
	require.Equal(t, apierr.ReasonKeysDisabled, reason(kept.Delete(ctx, "")))
	require.Equal(t, apierr.ReasonInvalid, reason(topic.Key("").Append(ctx, "", record(0))))
	described, err := topic.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysHistory)})
	require.NoError(t, err)
	for range 2 {
		offsets, err := c.AppendKeys(ctx, "id", kept.IfOffset(1).Part(record(2)), gone.IfAbsent().Part(record(3), record(4)), c.Topic("plain").Key("").Part(record(0)))
		require.NoError(t, err)
		require.Equal(t, []uint64{2, 4, 0}, offsets)
	}
	for _, k := range []client.Key{gone.IfAbsent(), gone.IfOffset(3), topic.Key("new").IfExists(), topic.WithID(described.Id + 1).Key("gone").IfOffset(4)} {
		require.Equal(t, apierr.ReasonConflict, reason(c.AppendKeys(ctx, "", kept.Part(record(9)), k.DeletePart())))
	}
	certificate, err := tlsconf.Load(cluster.Files(tlsconf.RoleClient))
	require.NoError(t, err)
	for _, n := range cluster.Nodes() {
		direct, err := client.Dial(n.Addr(), certificate.Client(tlsconf.ALPNgRPC, tlsconf.RoleStorage, n.Name))
		require.NoError(t, err)
		require.Equal(t, []int{0, 1, 2}, history(direct.Topic("t").Key("\x00\xff/ä").Linearizable()))
		require.NoError(t, direct.Close())
	}

	var slow client.Bookmark
	errEnough := errors.New("enough")
	takeOne := func(_ *logv1.Record, b client.Bookmark) error { slow = b; return errEnough }
	require.ErrorIs(t, topic.FollowFrom(ctx, slow, takeOne), errEnough)
	require.Equal(t, client.Bookmark{TopicID: described.Id, Next: 1}, slow)
	_, err = topic.Cursor("slow").Rewind(ctx, 4)
	require.NoError(t, err)

	for _, err = range gone.HistoryWith(ctx, client.HistoryOptions{PageSize: 1}) {
		require.Equal(t, 5, offset(gone.IfExists().Delete(ctx, "delete")))
	}
	require.ErrorIs(t, err, client.ErrKeyDeleted)
	require.Equal(t, apierr.ReasonKeyNotFound, reason(gone.Get(ctx)))
	require.Empty(t, history(gone))

	// Only offset 2 remains, between two holes.
	_, err = topic.Ensure(ctx, client.TopicSettings{Keys: new(client.KeysNewest), TombstoneAge: new(time.Second)})
	require.NoError(t, err)
	_, err = topic.Erase(ctx, 5) // otherwise the last record would stay
	require.NoError(t, err)
	for isExpired := false; !isExpired; {
		isExpired = reason(topic.Read(ctx, 5)) == apierr.ReasonCompacted // on one node; the wait covers the others
		compaction, err := topic.Compact(ctx)
		require.NoError(t, err)
		require.NoError(t, c.WaitErased(ctx, compaction.ID))
	}
	var got []uint64
	note := func(r *logv1.Record) error { got = append(got, r.Offset); return nil }
	require.NoError(t, errors.Join(
		topic.ConsumeRange(ctx, 0, 1, note), topic.ConsumeRange(ctx, 0, 6, note), topic.FollowRange(ctx, 1, 4, note),
		topic.Scan(ctx, client.Range{}, note), topic.Scan(ctx, client.Range{NewestFirst: true, Limit: 1}, note),
	))
	require.Equal(t, []uint64{2, 2, 2, 2}, got)
	for _, err := range []error{
		topic.FollowFrom(ctx, slow, nil), topic.Cursor("slow").Each(ctx, nil), topic.Cursor("slow").EachBatch(ctx, 1, nil),
		topic.Cursor("slow").Follow(ctx, client.FollowOptions{}, nil),
	} {
		require.Equal(t, apierr.ReasonTombstonesMissed, apierr.ReasonOf(err), err)
	}
	require.ErrorIs(t, topic.FollowFrom(ctx, client.Bookmark{}, takeOne), errEnough)
	require.Equal(t, 6, offset(gone.IfAbsent().Append(ctx, "", record(6))))
	require.ErrorIs(t, topic.FollowFrom(ctx, slow, takeOne), errEnough, "a reader that has started over can resume")
	require.EqualValues(t, 7, slow.Next)
}

func TestReadsByKeyFollowAScanInOneTopic(t *testing.T) {
	withFixture(t, func(s *fixture) {
		var got []uint64
		go func() {
			key := s.client.Topic("t").Key("k")
			for r, err := range key.History(s.ctx) {
				if err != nil {
					break
				}
				got = append(got, r.GetOffset())
			}
			_, err := key.Get(s.ctx)
			s.ended <- err
		}()
		s.respond(&logv1.ReadKeyResponse{TopicId: 7, More: true, Next: 50})
		s.respond(errUnavailable)
		resumed := <-s.calls
		read := resumed.req.(*logv1.ReadKeyRangeRequest)
		require.Equal(s, []uint64{7, 50}, []uint64{read.TopicId, read.Offset})
		resumed.response <- &logv1.ReadKeyResponse{TopicId: 7, More: true, Next: 61, DeletedBefore: 60, Records: []*logv1.Record{{Offset: 60}}}
		last := <-s.calls
		last.response <- &logv1.ReadKeyResponse{DeletedBefore: 60}
		s.respond(&logv1.GetKeyResponse{TopicId: 7, ScanBefore: 90})
		get := s.respond(&logv1.GetKeyResponse{Record: record(0)}).(*logv1.GetKeyRequest)
		require.NoError(s, <-s.ended)
		require.Equal(s, []uint64{7, 90}, []uint64{get.TopicId, get.ScanBefore})
		require.Equal(s, []uint64{60}, got)
	})
}

// A caller appends again after CONFLICT, so it must never be a conflict with the caller's own record.
func TestAKeyConflictAfterALostResponse(t *testing.T) {
	expected, own, other := &logv1.Record{Offset: 3}, &logv1.Record{Offset: 5, Value: []byte("own")}, &logv1.Record{Offset: 8, Value: []byte("other")}
	for name, c := range map[string]struct {
		stored []*logv1.Record
		want   apierr.Reason
	}{
		"another writer has won":      {[]*logv1.Record{expected, other}, apierr.ReasonConflict},
		"the request id is forgotten": {[]*logv1.Record{expected, own, other}, apierr.ReasonOutcomeUnknown},
		"the winner is compacted":     {[]*logv1.Record{other}, apierr.ReasonOutcomeUnknown},
	} {
		withFixture(t, func(s *fixture) {
			go func() {
				_, err := s.client.Topic("t").Key("k").IfNewest(expected).Append(s.ctx, "", own)
				s.ended <- err
			}()
			s.respond(apierr.OutcomeUnknown{})
			s.respond(apierr.KeyConflict{Topic: "t", Key: "k", Exists: true, Offset: 8})
			s.respond(&logv1.ReadKeyResponse{Records: c.stored})
			require.Equal(s, c.want, apierr.ReasonOf(<-s.ended), name)
		})
	}
}

func TestFollowResumesAfterAHoleWithTheLowestCleanOffset(t *testing.T) {
	withFixture(t, func(s *fixture) {
		go func() { s.ended <- s.client.Topic("t").WithID(7).Follow(s.ctx, 0, nil) }()
		for i, clean := range []*uint64{new(uint64(50)), new(uint64(40)), nil, new(uint64(60))} {
			require.Nil(s, s.respond(&logv1.ConsumeResponse{HoleEnd: uint64(i + 1), CleanOffset: clean}).(*logv1.TopicConsumeRequest).CleanOffset)
		}
		s.respond(errUnavailable)
		req := s.respond(apierr.TombstonesMissed{}).(*logv1.TopicConsumeRequest)
		require.Equal(s, []uint64{4, 40}, []uint64{req.Offset, req.GetCleanOffset()})
		require.Equal(s, apierr.ReasonTombstonesMissed, apierr.ReasonOf(<-s.ended))
	})
}
