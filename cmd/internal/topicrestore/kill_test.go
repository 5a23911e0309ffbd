package topicrestore

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/suite"
	logv1 "github.com/logd-io/logd/pkg/api/log/v1"
	"github.com/logd-io/logd/pkg/client"
)

// victimVariable makes the test binary run the restore that its value describes.
const victimVariable = "TEST_RESTORE_VICTIM"

// A victim is a restore whose process gets SIGKILL, some time after a step has begun for the nth time.
type victim struct {
	Address         string
	Certs           cli.Certs
	Backup, WorkDir string
	Step            Step
	OrLater         bool // a later step counts too
	Nth             int
	Delay           time.Duration
}

// victimErasures has an offset that is newer than the backup.
const victimErasures = `{"partition":0,"offsets":"1,9999"}`

func runVictim(order string) error {
	var v victim
	o := Options{Topic: "orders", Replace: true, Approve: func(*Plan) error { return nil }}
	err := json.Unmarshal([]byte(order), &v)
	if err == nil {
		o.Erasures, err = parseErasures([]byte(victimErasures), "orders")
	}
	if err == nil {
		o.Source.Backup, err = openBackup(v.Backup)
	}
	o.WorkDir = v.WorkDir
	kill := func() { _ = syscall.Kill(os.Getpid(), syscall.SIGKILL) }
	o.OnStep = func(step Step) {
		isLater := slices.Index(allSteps, step) > slices.Index(allSteps, v.Step)
		if step != v.Step && (!v.OrLater || !isLater) {
			return
		}
		v.Nth--
		if v.Nth > 0 {
			return
		}
		time.AfterFunc(v.Delay, kill)
		if v.Delay == 0 {
			select {}
		}
	}
	if err == nil {
		_, err = Run(context.Background(), cli.Env{}, &cli.Connect{Address: v.Address, Certs: v.Certs, Timeout: timeout}, o)
	}
	return err
}

// run reports whether the victim was killed. Otherwise it must have succeeded.
func (v victim) run(s *site) bool {
	s.t.Helper()
	v.Address, v.Certs = s.connect().Address, s.connect().Certs
	order, err := json.Marshal(v)
	require.NoError(s.t, err)
	self, err := os.Executable()
	require.NoError(s.t, err)
	cmd := exec.CommandContext(s.ctx, self)
	cmd.Env = append(os.Environ(), victimVariable+"="+string(order))
	output, _ := cmd.CombinedOutput()
	require.LessOrEqual(s.t, cmd.ProcessState.ExitCode(), 0, "%+v: %s", v, output)
	return !cmd.ProcessState.Success()
}

// An accident is a topic that has changed since its backup.
type accident struct {
	*site
	file, workDir        string
	want, present, other contents
}

func newAccident(s *site) *accident {
	a := &accident{site: s, workDir: s.t.TempDir()}
	for i := range 12 {
		s.produce("orders", fmt.Sprint("key", i))
		s.produce("other", "x")
	}
	for range 3 { // so that the copy takes several requests
		_, err := s.proxy.Topic("orders").Produce(s.ctx, &logv1.Record{Value: []byte(strings.Repeat("large", 100_000))})
		require.NoError(s.t, err)
	}
	s.giveUp("orders")
	s.commit("orders", 2)
	_, err := s.proxy.Topic("orders:1").Cursor("reader").Rewind(s.ctx, 0)
	require.NoError(s.t, err)
	a.file = s.backup()

	_, err = s.proxy.Topic("orders:0").Erase(s.ctx, 1)
	require.NoError(s.t, err)
	a.want = s.contents("orders")
	s.produce("orders", "later")
	s.produce("other", "later")
	s.giveUp("orders")
	a.present = s.contents("orders")
	a.other = s.contents("other")
	return a
}

func (a *accident) requireRestored() {
	a.t.Helper()
	result := a.mustRestore(a.file, Options{WorkDir: a.workDir, Replace: true, Erasures: erasures(a.t, victimErasures)})
	require.Equal(a.t, a.want.upToGaps(a.want), a.contents("orders").upToGaps(a.want))
	require.Equal(a.t, a.other, a.contents("other"))
	require.Equal(a.t, a.present, contentsOf(a.t, result.Replaced, "orders"))
	require.Empty(a.t, contentsOf(a.t, result.Replaced, "other").Topics)
	left, err := filepath.Glob(filepath.Join(a.workDir, "*"))
	require.NoError(a.t, err)
	require.Len(a.t, left, 3, "only the lock, the state and the backup stay")
	a.produce("orders", "afterwards")
}

var allSteps = []Step{Importing, Erasing, Fencing, Saving, Deleting, Copying, Promoting, Cleaning}

func TestARestoreResumesAfterAKillBeforeEachStep(t *testing.T) {
	t.Parallel()
	s := startSite(t, 1, nil)
	s.create("orders", client.TopicSettings{Partitions: new(uint32(2)), RetainAge: new(48 * time.Hour)})
	a := newAccident(s)
	for _, step := range allSteps {
		require.True(t, victim{Backup: a.file, WorkDir: a.workDir, Step: step}.run(s), step)
		if step == Deleting { // between the topic and its dead letters
			require.True(t, victim{Backup: a.file, WorkDir: a.workDir, Step: step, Nth: 2}.run(s))
		}
		if step == Fencing {
			require.Equal(t, a.present, s.contents("orders"), "nothing changes before the fence")
		}
	}
	a.requireRestored()
}

func TestARestoreResumesAfterKillsWithinItsSteps(t *testing.T) {
	suite.Join(t, "heavy")
	t.Parallel()
	random := rand.New(rand.NewPCG(testutil.Seed(t, "RESTORE_SEED", uint64(time.Now().UnixNano())), 0))
	s := startSite(t, 1, nil)
	s.create("orders", client.TopicSettings{Partitions: new(uint32(2))})
	a := newAccident(s)
	for _, step := range allSteps {
		for range 2 {
			delay := time.Duration(1 + random.Int64N(int64(time.Millisecond)<<random.IntN(6)))
			victim{Backup: a.file, WorkDir: a.workDir, Step: step, Delay: delay, OrLater: true}.run(s)
		}
	}
	a.requireRestored()
}
