package repair

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// response returns a voter's response. Its flags are 'l' (lacks the entry), 'L' (leads) and 'i' (Raft is not running).
func response(id string, term uint64, flags string, voters ...string) witness {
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
		ownTerm   uint64
		voters    []string
		responses []witness
		want      bool
	}{
		"both others lack it":                          {5, three, []witness{response("b", 5, "l"), response("c", 5, "l")}, true},
		"both lack it, whatever their term":            {5, three, []witness{response("b", 3, "l"), response("c", 4, "l")}, true},
		"both lack it, our own term is lost":           {0, three, []witness{response("b", 5, "l"), response("c", 5, "l")}, true},
		"one has it":                                   {5, three, []witness{response("b", 6, "l"), response("c", 6, "")}, false},
		"one did not answer":                           {5, three, []witness{response("b", 6, "l")}, false},
		"one is damaged itself":                        {5, three, []witness{response("b", 6, "l"), response("c", 6, "li")}, false},
		"no peer answered":                             {5, three, nil, false},
		"we are alone":                                 {5, []string{"a"}, nil, false},
		"of two: we alone may have removed the other":  {5, two, []witness{response("b", 6, "l")}, false},
		"of four: two lack it":                         {5, four, []witness{response("b", 6, "l"), response("c", 6, "l")}, false},
		"of four: three lack it":                       {5, four, []witness{response("b", 5, "l"), response("c", 5, "l"), response("d", 5, "l")}, true},
		"of five: three lack it in later terms":        {5, five, []witness{response("b", 6, "l"), response("c", 6, "l"), response("d", 7, "l")}, true},
		"of five: two lack it in later terms":          {5, five, []witness{response("b", 6, "l"), response("c", 6, "l")}, false},
		"of five: the leader of our term may count us": {5, five, []witness{response("b", 5, "l"), response("c", 5, "l"), response("d", 5, "l")}, false},
		"of five: the leader of our term lacks it":     {5, five, []witness{response("b", 5, "lL"), response("c", 5, "l"), response("d", 5, "l")}, true},
		"of five: a leader of a later term does not rule out voters in our term": {5, five,
			[]witness{response("b", 6, "lL"), response("c", 5, "l"), response("d", 5, "l")}, false},
		"of five: one in an earlier term may still acknowledge it": {5, five,
			[]witness{response("b", 4, "l"), response("c", 6, "l"), response("d", 6, "l")}, false},
		"of five: our own term is lost": {0, five, []witness{response("b", 6, "l"), response("c", 6, "l"), response("d", 6, "l")}, false},
		"one of them knows a larger configuration": {5, three,
			[]witness{response("b", 6, "l", five...), response("c", 6, "l")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			require.Equal(t, tc.want, isNeverCommitted("a", tc.ownTerm, [][]string{tc.voters}, tc.responses))
		})
	}
}

func TestSafeTerm(t *testing.T) {
	three, five := []string{"a", "b", "c"}, []string{"a", "b", "c", "d", "e"}
	for name, tc := range map[string]struct {
		voters    []string
		responses []witness
		want      uint64 // 0: too few voters reported their term
	}{
		"all voters answered":          {three, []witness{response("b", 7, ""), response("c", 9, "")}, 10},
		"our log has a later term":     {three, []witness{response("b", 2, ""), response("c", 3, "")}, 5},
		"one is missing":               {three, []witness{response("b", 7, "")}, 0},
		"one has lost its term":        {three, []witness{response("b", 7, ""), response("c", 0, "i")}, 0},
		"we are alone":                 {[]string{"a"}, nil, 0},
		"of five, one is missing":      {five, []witness{response("b", 7, ""), response("c", 9, ""), response("d", 8, "")}, 9 + termMargin + 1},
		"of five, two are missing":     {five, []witness{response("b", 7, ""), response("c", 9, "")}, 0},
		"a voter under repair counts":  {three, []witness{response("b", 7, "i"), response("c", 9, "")}, 10},
		"a peer names one more voter":  {three, []witness{response("b", 7, "", "a", "b", "c", "d"), response("c", 9, "")}, 9 + termMargin + 1},
		"a peer names two more voters": {three, []witness{response("b", 7, "", five...), response("c", 9, "")}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			term, ok := safeTerm("a", 4, [][]string{tc.voters}, tc.responses)
			require.Equal(t, tc.want != 0, ok)
			if ok {
				require.Equal(t, tc.want, term)
			}
		})
	}
}
