package k8s_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/testutil/gobuild"
	"github.com/logd-io/logd/test/deploy/program"
)

// repo is the root of the checkout, relative to this package.
const repo = "../../.."

var update = flag.Bool("update", false, "copy deploy/prometheus's rules to where Kubernetes needs them")

// programs are the programs under test.
var programs *program.Programs

func TestMain(m *testing.M) {
	// Act as a stand-in for a tool, for the commands of docs/ops/kubernetes.md.
	tools := map[string]func([]string) error{"kubectl": kubectl, "helm": helmCommand}
	if tool, ok := tools[filepath.Base(os.Args[0])]; ok {
		if err := tool(os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	goleak.VerifyTestMain(gobuild.Suite{M: m, Build: func(bin string) (err error) {
		programs, err = program.Build(bin)
		return err
	}})
}
