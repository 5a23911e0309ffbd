package row_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/replica/state/row"
)

type inner struct {
	small uint8
	text  string
}

func (v *inner) fields(c *row.Codec) {
	row.Int(c, 1, &v.small)
	c.String(2, &v.text)
}

type outer struct {
	signed int64
	flag   bool
	one    inner
	many   []inner
}

func (v *outer) fields(c *row.Codec) {
	row.Int(c, 1, &v.signed)
	c.Bool(2, &v.flag)
	row.Message(c, 3, &v.one, (*inner).fields)
	row.List(c, 20, &v.many, 3, (*inner).fields)
}

const sample = "\x08\x96\x01" + "\x10\x01" + "\x1a\x03\x12\x01a" + "\xa2\x01\x00"

func TestTheEncodingIsProtobuf(t *testing.T) {
	require.Equal(t, sample, string(row.Append(nil, &outer{150, true, inner{text: "a"}, []inner{{}}}, (*outer).fields)))
	require.Empty(t, row.Append(nil, &outer{}, (*outer).fields))
}

func TestOtherEncodingsAreRefused(t *testing.T) {
	for name, b := range map[string]string{
		"unknown field": "\x20\x01", "out of order": "\x10\x01\x08\x01", "twice": "\x08\x01\x08\x01",
		"zero": "\x08\x00", "padded": "\x08\x81\x00", "padded tag": "\x88\x00\x01", "flag": "\x10\x02", "empty message": "\x1a\x00",
		"overflow": "\x1a\x03\x08\x81\x02", "truncated": "\x1a\x05\x08", "long list": strings.Repeat("\xa2\x01\x00", 4),
	} {
		require.ErrorIs(t, row.Read([]byte(b), new(outer), (*outer).fields), row.ErrMalformed, name)
	}
}

func requireCanonical(t *testing.T, b []byte) {
	var v outer
	if row.Read(b, &v, (*outer).fields) == nil {
		require.Equal(t, string(b), string(row.Append(nil, &v, (*outer).fields)))
	}
}

func TestAValueHasOneEncoding(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	random := func() inner { return inner{uint8(rng.IntN(3) * 100), strings.Repeat("x", rng.IntN(2)*rng.IntN(200))} }
	for range 5000 {
		v := outer{signed: int64(rng.Uint64())>>rng.IntN(64) | 1, flag: rng.IntN(2) == 0, one: random()}
		for range rng.IntN(4) {
			v.many = append(v.many, random())
		}
		var got outer
		b := row.Append(nil, &v, (*outer).fields)
		require.NoError(t, row.Read(b, &got, (*outer).fields))
		require.Equal(t, v, got)
		b[rng.IntN(len(b))] ^= 1 << rng.IntN(8)
		requireCanonical(t, b)
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(sample))
	f.Fuzz(requireCanonical)
}
