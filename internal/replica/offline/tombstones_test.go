package offline_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/logd-io/logd/internal/replica/state/manifest"
	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/memfs"
	"github.com/logd-io/logd/internal/wire/record"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
)

const tombstoneAge = time.Minute

// startWithUsers returns a server with the topic "users".
func startWithUsers(t *testing.T, mode record.KeyMode) *server {
	s := start(t, memfs.New(), nil)
	s.create("users", record.TopicConfig{Keys: mode, TombstoneAge: tombstoneAge})
	return s
}

func (s *server) putUser(key string, isNull bool) {
	rec, err := proto.Marshal(&logv1.Record{Key: []byte(key), NullValue: isNull, Timestamp: 1})
	require.NoError(s.t, err)
	require.NoError(s.t, s.submit(record.Part{Topic: "users", Count: 1, Records: record.AppendToBatch(nil, rec)})[0].Err)
}

func (s *server) eraseUser(key string) {
	pending, err := s.SubmitTombstone(s.t.Context(), "users", 0, []byte(key))
	require.NoError(s.t, err)
	_, err = pending.Wait(s.t.Context())
	require.NoError(s.t, err)
}

// compactUsers forces a pass, and lets some time go by.
func (s *server) compactUsers(wait time.Duration) {
	_, err := s.Erase(s.t.Context(), "users", manifest.Erase{})
	require.NoError(s.t, err)
	time.Sleep(wait)
}

func (s *server) users() catalog.Topic {
	users, err := s.Topics().Find("users")
	require.NoError(s.t, err)
	return users
}

func (s *server) userOffsets() []record.Offset {
	return slices.Sorted(maps.Keys(s.contents()[s.users().ID].records))
}

// K2
func TestAReaderOfAnImportLearnsOfAMissedNullValue(t *testing.T) {
	for name, wait := range map[string]time.Duration{"above the horizon": tombstoneAge / 2, "below the horizon": 3 * tombstoneAge} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				s := startWithUsers(t, record.KeysHistory)
				s.putUser("ann", false)
				s.putUser("ann", true)
				s.eraseUser("bob")
				s.compactUsers(wait)
				require.EqualValues(t, 3, s.users().Keys.Clean)
				s.putUser("eve", false)
				s.putUser("joe", false)
				require.NoError(t, s.UpdateTopic(t.Context(), "users", record.TopicConfig{Keys: record.KeysNewest}, record.SetsKeys))

				s = s.reimport()
				clean := s.users().Keys.Clean // that of a reader which takes the first record now, and then stalls
				s.compactUsers(3 * tombstoneAge)
				require.Equal(t, []record.Offset{3, 4}, s.userOffsets())
				keys := s.users().Keys
				require.True(t, keys.HasPassed(1, clean))
			})
		})
	}
}

func TestAnImportKeepsTheLastTombstoneUnlessItsKeyIsErased(t *testing.T) {
	for name, isErased := range map[string]bool{"erased": true, "deleted": false} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				s := startWithUsers(t, record.KeysNewest)
				s.putUser("ann", false)
				s.putUser("bob", false)
				want := []record.Offset{0}
				if isErased {
					s.eraseUser("bob")
				} else {
					s.putUser("bob", true)
					want = append(want, 2)
				}
				s = s.reimport()
				s.compactUsers(3 * tombstoneAge)
				require.Equal(t, want, s.userOffsets())
			})
		})
	}
}
