package scan_test

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/scan"
	"github.com/logd-io/logd/internal/wire/record"
)

func FuzzParseBookmark(f *testing.F) {
	for _, text := range []string{"", "0", "1000", "-1", "1.2", "1.2.3.4", "1.2.3.4.5", "1.2.3.4.5.6", "4294967297", "1.2.3.4-last", "-last"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if b, err := scan.ParseBookmark(text); err == nil {
			require.Equal(t, text, b.String())
			require.Less(t, b.Partition, uint32(record.MaxPartitions))
		}
	})
}

func TestABookmarkSurvivesItsText(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 99 {
		want := scan.Bookmark{Partition: random.Uint32N(record.MaxPartitions)}
		if i%3 > 0 {
			want.Rest = &scan.Span{TopicID: random.Uint64(), First: random.Uint64(), Next: random.Uint64()}
		}
		if i%3 > 1 {
			want.Rest.Clean = new(random.Uint64N(3))
		}
		got, err := scan.ParseBookmark(want.String())
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
}
