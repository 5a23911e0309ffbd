package nomad_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/test/deploy/program"
)

const (
	repo   = "../../.."
	folder = repo + "/deploy/nomad"
)

var programs *program.Programs

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(gobuild.Suite{M: m, Build: func(bin string) (err error) {
		programs, err = program.Build(bin)
		return err
	}})
}
