package repair

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// answer returns a voter's answer. Its flags are 'l' (lacks the entry), 'L' (leads) and 'i' (Raft is not running).
func answer(id string, term uint64, flags string, voters ...string) witness {
	w := witness{id: id, PeerState: PeerState{Term: term, Running: true, Voters: voters}}
	for _, c := range flags {
		switch c {
		case 'l':
			w.lacks = true
		case 'L':
			w.Leads = true
		case 'i':
			w.Running, w.Voters = false, nil
		}
	}
	return w
}

// The cases show when a tail may be cut off. This node is "a", and its stored term is 5.
func TestNeverCommitted(t *testing.T) {
	three, five, four, two := []string{"a", "b", "c"}, []string{"a", "b", "c", "d", "e"}, []string{"a", "b", "c", "d"}, []string{"a", "b"}
	for name, tc := range map[string]struct {
		ownTerm uint64
		voters  []string
		answers []witness
		want    bool
	}{
		"both others lack it":                          {5, three, []witness{answer("b", 5, "l"), answer("c", 5, "l")}, true},
		"both lack it, whatever their term":            {5, three, []witness{answer("b", 3, "l"), answer("c", 4, "l")}, true},
		"both lack it, our own term is lost":           {0, three, []witness{answer("b", 5, "l"), answer("c", 5, "l")}, true},
		"one has it":                                   {5, three, []witness{answer("b", 6, "l"), answer("c", 6, "")}, false},
		"one did not answer":                           {5, three, []witness{answer("b", 6, "l")}, false},
		"one is damaged itself":                        {5, three, []witness{answer("b", 6, "l"), answer("c", 6, "li")}, false},
		"no peer answered":                             {5, three, nil, false},
		"we are alone":                                 {5, []string{"a"}, nil, false},
		"of two: we alone may have removed the other":  {5, two, []witness{answer("b", 6, "l")}, false},
		"of four: two lack it":                         {5, four, []witness{answer("b", 6, "l"), answer("c", 6, "l")}, false},
		"of four: three lack it":                       {5, four, []witness{answer("b", 5, "l"), answer("c", 5, "l"), answer("d", 5, "l")}, true},
		"of five: three lack it in later terms":        {5, five, []witness{answer("b", 6, "l"), answer("c", 6, "l"), answer("d", 7, "l")}, true},
		"of five: two lack it in later terms":          {5, five, []witness{answer("b", 6, "l"), answer("c", 6, "l")}, false},
		"of five: the leader of our term may count us": {5, five, []witness{answer("b", 5, "l"), answer("c", 5, "l"), answer("d", 5, "l")}, false},
		"of five: the leader of our term lacks it":     {5, five, []witness{answer("b", 5, "lL"), answer("c", 5, "l"), answer("d", 5, "l")}, true},
		"of five: a leader of a later term does not rule out voters in our term": {5, five,
			[]witness{answer("b", 6, "lL"), answer("c", 5, "l"), answer("d", 5, "l")}, false},
		"of five: one in an earlier term may still acknowledge it": {5, five,
			[]witness{answer("b", 4, "l"), answer("c", 6, "l"), answer("d", 6, "l")}, false},
		"of five: our own term is lost": {0, five, []witness{answer("b", 6, "l"), answer("c", 6, "l"), answer("d", 6, "l")}, false},
		"one of them knows a larger configuration": {5, three,
			[]witness{answer("b", 6, "l", five...), answer("c", 6, "l")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.want, isNeverCommitted("a", tc.ownTerm, [][]string{tc.voters}, tc.answers))
		})
	}
}

func TestSafeTerm(t *testing.T) {
	three, five := []string{"a", "b", "c"}, []string{"a", "b", "c", "d", "e"}
	for name, tc := range map[string]struct {
		voters  []string
		answers []witness
		want    uint64 // 0: too few voters reported their term
	}{
		"all voters answered":          {three, []witness{answer("b", 7, ""), answer("c", 9, "")}, 10},
		"our log has a later term":     {three, []witness{answer("b", 2, ""), answer("c", 3, "")}, 5},
		"one is missing":               {three, []witness{answer("b", 7, "")}, 0},
		"one has lost its term":        {three, []witness{answer("b", 7, ""), answer("c", 0, "i")}, 0},
		"we are alone":                 {[]string{"a"}, nil, 0},
		"of five, one is missing":      {five, []witness{answer("b", 7, ""), answer("c", 9, ""), answer("d", 8, "")}, 9 + termMargin + 1},
		"of five, two are missing":     {five, []witness{answer("b", 7, ""), answer("c", 9, "")}, 0},
		"a voter under repair counts":  {three, []witness{answer("b", 7, "i"), answer("c", 9, "")}, 10},
		"a peer names one more voter":  {three, []witness{answer("b", 7, "", "a", "b", "c", "d"), answer("c", 9, "")}, 9 + termMargin + 1},
		"a peer names two more voters": {three, []witness{answer("b", 7, "", five...), answer("c", 9, "")}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			term, ok := safeTerm("a", 4, [][]string{tc.voters}, tc.answers)
			require.Equal(t, tc.want != 0, ok)
			if ok {
				require.Equal(t, tc.want, term)
			}
		})
	}
}
