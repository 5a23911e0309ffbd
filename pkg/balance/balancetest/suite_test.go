package balancetest_test

import (
	"testing"

	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/pkg/balance/balancetest"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }

func TestSuiteAcceptsTheExample(t *testing.T) {
	balancetest.Suite{New: newPolicy}.Run(t)
}
