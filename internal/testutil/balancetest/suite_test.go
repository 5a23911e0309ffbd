package balancetest_test

import (
	"sync/atomic"
	"testing"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/balancetest"
	"github.com/logd-io/logd/pkg/balance"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestSuiteAcceptsTheExample(t *testing.T) {
	balancetest.Suite{New: newPolicy}.Run(t)
}

// backwards is an importer's policy. Its pickers take turns from the last candidate to the first.
type backwards struct{ name string }

func (b backwards) Name() string { return b.name }

func (backwards) Build(c []balance.Candidate) balance.Picker { return &backwardsPicker{candidates: c} }

type backwardsPicker struct {
	candidates []balance.Candidate
	turn       atomic.Uint32
}

func (p *backwardsPicker) Pick(_ string, skip func(id string) bool) (int, bool) {
	n, turn := len(p.candidates), int(p.turn.Add(1))
	for k := range n {
		if i := n - 1 - (turn+k)%n; skip == nil || !skip(p.candidates[i].ID()) {
			return i, true
		}
	}
	return 0, false
}

func TestSuiteAcceptsAnImportersPolicy(t *testing.T) {
	for _, name := range []string{"backwards", balance.NameRoundRobin} {
		t.Run(name, balancetest.Suite{New: func() balance.Policy { return backwards{name} }}.Run)
	}
}
