package nomad_test

import (
	"path/filepath"
	"testing"

	"go.uber.org/goleak"

	"github.com/logd-io/logd/test/deploy/program"
	"github.com/logd-io/logd/test/gobuild"
)

const (
	repo   = "../../.."
	folder = repo + "/deploy/nomad"
)

var (
	programs *program.Programs
	parser   string // the path of the program built from test/nomad
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(gobuild.Suite{M: m, Build: func(bin string) (err error) {
		if programs, err = program.Build(bin); err != nil {
			return err
		}
		parser = filepath.Join(bin, "parse-job") // not called nomad, which the page's commands must not find
		return gobuild.Run(gobuild.Command(filepath.Join(repo, "test/nomad"), parser, "-buildvcs=false", "."))
	}})
}
