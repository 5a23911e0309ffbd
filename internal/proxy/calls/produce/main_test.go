package produce_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/base/rpc/buffers"
)

func TestMain(m *testing.M) {
	buffers.Pool.OnPut = func(b []byte) { clear(b) }
	goleak.VerifyTestMain(m)
}
