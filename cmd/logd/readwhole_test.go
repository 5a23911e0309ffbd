package main

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/apierr"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/devcluster/clustertest"
)

// KF10
func TestFollowersReadAllPartitionsInOrder(t *testing.T) {
	c, user, admin := oneNode(t)
	ctx := testutil.Context(t, time.Minute)
	topic := clustertest.Dial(t, c).Topic("t")
	errEnough := errors.New("enough")
	var got string
	var bookmarks []client.Bookmark
	note := func(r *logv1.Record) error {
		got += string(r.GetValue())
		if string(r.GetValue()) == "f" {
			return errEnough
		}
		return nil
	}
	requireRead := func(want string, err error) {
		t.Helper()
		require.ErrorIs(t, err, errEnough)
		require.Equal(t, want, got)
		got = ""
	}

	user.ok("produce -topic t a")
	requireRead("abcdef", topic.FollowFrom(ctx, client.Bookmark{}, func(r *logv1.Record, after client.Bookmark) error {
		if len(bookmarks) == 0 {
			user.ok("topic set -partitions 3 t")
			user.ok("produce -topic t:2 b c")
			user.ok("produce -topic t:0 d")
			user.ok("produce -topic t:1 e f")
		}
		bookmarks = append(bookmarks, after)
		return note(r)
	}))
	resume := func(from client.Bookmark) error {
		return topic.FollowFrom(ctx, from, func(r *logv1.Record, _ client.Bookmark) error { return note(r) })
	}
	for i, from := range bookmarks[:5] {
		requireRead("abcdef"[i+1:], resume(from))
	}
	requireRead("abcdef", resume(client.Bookmark{}))
	requireRead("abcdef", topic.Follow(ctx, 0, note))
	requireRead("2c0d1f", topic.FollowPartitions(ctx, client.BeforeEnd(1), func(partition *uint32, r *logv1.Record) error {
		got += fmt.Sprint(*partition)
		return note(r)
	}))

	// Neither of these says where the reader is in the other partitions.
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(topic.Follow(ctx, 1, note)))
	require.Equal(t, apierr.ReasonPartitioned, apierr.ReasonOf(resume(client.Bookmark{TopicID: bookmarks[1].TopicID, Next: bookmarks[1].Next})))

	for _, s := range []shell{user, admin} {
		require.Equal(t, "0:0\ta\n2:0\tb\n2:1\tc\n0:1\td\n", s.ok("consume -topic t -f -from earliest -n 4 -offsets"))
		require.Equal(t, "1:1\tf\n1:0\te\n0:1\td\n", s.ok("consume -topic t -order newest -n 3 -offsets"))
	}

	user.ok("topic trim -before 2 t:2")
	require.Equal(t, apierr.ReasonOutOfRange, apierr.ReasonOf(resume(bookmarks[1])))
	requireRead("def", resume(bookmarks[2]))

	// A new reader begins with what is left. One that has waited at offset 0 since before the growth has missed records.
	requireRead("adef", resume(client.Bookmark{}))
	requireRead("adef", topic.Follow(ctx, 0, note))
	requireRead("adef", topic.WithID(bookmarks[0].TopicID).Follow(ctx, 0, note))
	err := topic.FollowPartitions(ctx, client.AtOffset(0), func(_ *uint32, r *logv1.Record) error { return note(r) })
	require.Equal(t, apierr.ReasonOutOfRange, apierr.ReasonOf(err))
}
