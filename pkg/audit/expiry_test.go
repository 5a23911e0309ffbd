package audit

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/testutil"
)

const (
	day     = 24 * time.Hour
	year    = 365 * day
	forEver = time.Duration(0)
)

func (tr *trail) setAge(age time.Duration) { tr.topic.RetainSeconds = uint64(age.Seconds()) }

// trim removes the records below an offset, as retention does too.
func (tr *trail) trim(before uint64) {
	tr.remove(0, int(before-tr.topic.Lowest))
	tr.topic.Lowest = before
}

// withHeldTrail runs f for each kind of hold. The trail has an age of 30 days, and a digest of two records that are 20 days old,
// and of two new ones.
func withHeldTrail(t *testing.T, f func(t *testing.T, tr *trail, hold time.Duration)) {
	for _, hold := range []time.Duration{7 * year, forEver} {
		t.Run(fmt.Sprint(hold), func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				tr := newTrail(t)
				tr.setAge(30 * day)
				tr.produce(2, 20*day)
				tr.produce(2, 0)
				tr.digest()
				f(t, tr, hold)
			})
		})
	}
}

func TestAnErasureIsNoExpiryWhateverTheDigestsKnow(t *testing.T) {
	withHeldTrail(t, func(t *testing.T, tr *trail, hold time.Duration) {
		tr.setAge(hold) // after the last digest
		time.Sleep(year)
		tr.erase(0)
		tr.erase(1)
		tr.remove(3, 4) // compaction has removed its placeholder
		tr.fails("removed: 0-1,3")
		tr.passes(between(0, 2), between(3, 4))
	})
}

func TestARaisedAgeCountsForTheRecordsThatWereLeft(t *testing.T) {
	withHeldTrail(t, func(t *testing.T, tr *trail, hold time.Duration) {
		time.Sleep(15 * day)
		tr.trim(1) // retention has yet to reach the second record, which is just as old
		tr.setAge(hold)
		require.True(t, tr.digest().IsNew, "a hold on a quiet topic")
		require.False(t, tr.digest().IsNew)
		time.Sleep(year)
		require.Equal(t, "0", tr.passes().Expired.String())

		tr.trim(4)
		tr.fails("removed: 1-3")
		time.Sleep(7 * year)
		if hold == forEver {
			tr.fails("removed: 1-3")
		} else {
			require.Equal(t, "0-3", tr.passes().Expired.String())
		}
	})
}

func TestARecordThatWasTooYoungAtTheRaiseCannotHaveExpiredBeforeIt(t *testing.T) {
	withHeldTrail(t, func(_ *testing.T, tr *trail, hold time.Duration) {
		time.Sleep(15 * day)
		tr.setAge(hold)
		tr.trim(3)
		tr.digest()
		time.Sleep(year)
		tr.fails("removed: 2")
	})
}

func TestEachRaiseCountsForItsOwnRecordsAndNoLoweringCounts(t *testing.T) {
	withHeldTrail(t, func(t *testing.T, tr *trail, hold time.Duration) {
		tr.setAge(60 * day)
		tr.digest()
		time.Sleep(45 * day)
		tr.trim(2)
		tr.setAge(hold)
		tr.digest()
		require.Equal(t, "0-1", tr.passes().Expired.String())

		tr.setAge(day)
		tr.produce(1, 0)
		tr.digest()
		time.Sleep(year)
		tr.trim(5)
		tr.fails("removed: 2-3")
	})
}

// Released programs write no field raise.
func TestARaiseWithoutItsDetailsIsDatedByTheNextRecord(t *testing.T) {
	withHeldTrail(t, func(t *testing.T, tr *trail, hold time.Duration) {
		first, err := os.ReadFile(tr.path(1))
		require.NoError(t, err)
		require.NotContains(t, string(first), "raise", "released programs read a chain without a raise")

		time.Sleep(15 * day)
		tr.trim(2)
		tr.setAge(hold)
		tr.produce(1, 0)
		added := tr.digest()
		text, err := os.ReadFile(added.Path)
		require.NoError(t, err)
		released := added.Header
		released.Raise = Raise{}
		text = bytes.Replace(text, added.line(), released.line(), 1)
		require.NoError(t, os.WriteFile(added.Path, text, 0o600))
		tr.heads[1] = sha256.Sum256(text)
		require.Equal(t, "0-1", tr.passes().Expired.String())

		tr.produce(1, 0)
		tr.digest()
		time.Sleep(year)
		tr.trim(4)
		tr.fails("removed: 2-3")
	})
}
