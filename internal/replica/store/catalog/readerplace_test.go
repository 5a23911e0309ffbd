package catalog_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/store/catalog"
	"github.com/logd-io/logd/internal/wire/record"
	"github.com/logd-io/logd/pkg/commitlog"
)

func TestAReaderBeginsAtANamedRecordInEitherDirection(t *testing.T) {
	s := openStore(t, record.TopicConfig{Partitions: 3})
	s.putOneIn(0, 1, 0, 1, 0, 1)
	at := func(place string, isBackward bool) *catalog.Reader {
		q := whole(isBackward)
		q.Bookmark = place
		return s.reader(q)
	}
	for place, want := range map[string][2]string{
		"0:0": {"0:0 1:0 0:1 1:1 0:2 1:2", ""},
		"1:1": {"1:1 0:2 1:2", "0:1 1:0 0:0"},
		"0:3": {"1:2", "0:2 1:1 0:1 1:0 0:0"},
	} {
		require.Equal(t, want, [2]string{s.next(at(place, false), 1<<20), s.next(at(place, true), 1<<20)}, place)
	}

	r := at("1:1", true)
	require.Equal(t, "0:1", s.next(r, 0))
	require.Equal(t, "1:0 0:0", s.next(s.resume(whole(true), r), 1<<20))

	_, err := s.page(at("0:4", false), 1<<20)
	require.ErrorAs(t, err, new(*commitlog.OutOfRangeError))
	_, err = s.page(at("3:0", false), 1<<20)
	require.ErrorContains(t, err, "no partition 3")

	s.trim(1, 2)
	s.requireFailure(at("1:1", false), catalog.ErrRecordsMissed)
	require.Equal(t, "0:2 0:1 0:0", s.next(at("1:1", true), 1<<20))
}
