package zktest_test

import (
	"testing"

	"github.com/logd-io/logd/internal/testutil"
)

func TestMain(m *testing.M) { testutil.VerifyMain(m) }
