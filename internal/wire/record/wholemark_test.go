package record_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/wire/record"
)

func randomTopicToken(random *rand.Rand) record.Mark {
	number := func() uint64 { return random.Uint64() >> random.IntN(65) }
	m := record.Mark{Consumer: record.Consumer{Topic: record.RowName("orders", random.IntN(3)), Name: "c"}, Epoch: number(), Offset: record.Offset(number())}
	m.Whole = record.Whole{IsSet: true, Position: record.Position(number()), Reader: uint32(number())}
	if after := record.Offset(number()); after > 0 && random.IntN(2) == 0 {
		m.Whole.AfterFirst = after
		m.Whole.FirstPartition = uint16(random.IntN(record.MaxPartitions))
	}
	return m
}

func TestATopicTokenParsesOnlyWhole(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		m := randomTopicToken(random)
		token := m.Token()
		got, err := record.ParseToken("done", token)
		require.NoError(t, err, token)
		require.Equal(t, m, got)
		// A number may happen to be a last letter, so a truncated token can parse. It then has another form.
		if got, err := record.ParseToken("done", token[:random.IntN(len(token))]); err == nil {
			require.NotEqual(t, m, got)
		}
	}
}

func TestTheLongestTopicTokenFits(t *testing.T) {
	name := strings.Repeat("n", record.MaxStoredName)
	m := record.Mark{Consumer: record.Consumer{Topic: name, Name: name}, Epoch: math.MaxUint64, Offset: math.MaxUint64}
	m.Whole = record.Whole{IsSet: true, Position: math.MaxUint64, Reader: math.MaxUint32, FirstPartition: record.MaxPartitions - 1, AfterFirst: math.MaxUint64}
	require.LessOrEqual(t, len(m.Token()), record.MaxToken)
}

func TestOtherMarksComeBackAsTheyWereAppended(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 100 {
		m := record.Mark{Consumer: record.Consumer{Topic: "orders.dead", Name: "c"}, Epoch: random.Uint64(), Through: 1}
		var want []record.Mark
		var others []byte
		for partition := 1 + random.IntN(9); partition < record.MaxPartitions; partition += 1 + random.IntN(300) {
			name := record.Consumer{Topic: record.RowName(m.Topic, partition), Name: m.Name}
			other := record.Mark{Consumer: name, Epoch: m.Epoch + random.Uint64N(2), Offset: record.Offset(9 + random.Uint32()), Span: random.Uint64N(9)}
			want = append(want, other)
			others = m.AppendOther(others, &other)
		}
		m.Others = record.Others(others)
		require.True(t, m.HasValidOthers())
		require.Equal(t, want, slices.Collect(m.OtherMarks()))
		m.Others = m.Others[:len(others)-1]
		require.False(t, m.HasValidOthers())
	}
}

func FuzzToken(f *testing.F) {
	f.Add("orders~c~1~2~c", "")
	f.Add("orders:1~c~1~2~3~4~5~6~t", "\x02\x00\x05\x01")
	f.Fuzz(func(t *testing.T, token, others string) {
		m, err := record.ParseToken("done", token)
		if err != nil {
			return
		}
		require.Equal(t, token, m.Token())
		m.Through, m.Others = 1, record.Others(others)
		if m.HasValidOthers() {
			for other := range m.OtherMarks() {
				require.NotEqual(t, m.Topic, other.Topic)
			}
		}
	})
}
