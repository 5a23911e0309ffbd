package discoverytest_test

import (
	"testing"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/discoverytest"
	"github.com/logd-io/logd/pkg/discovery"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestSuiteAcceptsTheExample(t *testing.T) {
	discoverytest.Suite{
		New:   func(*testing.T) discovery.Source { return oneNode{addr: "a.example:8400"} },
		First: []discovery.Node{{RPCAddr: "a.example:8400"}},
	}.Run(t)
}
