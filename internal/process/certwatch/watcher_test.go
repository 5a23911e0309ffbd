package certwatch_test

import (
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	promtest "github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/logd-io/logd/internal/process/certwatch"
	"github.com/logd-io/logd/internal/testutil"
	"github.com/logd-io/logd/internal/testutil/tlstest"
	"github.com/logd-io/logd/pkg/tlsconf"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// buffer collects the watcher's log output.
type buffer struct{ testutil.Log }

func (b *buffer) count(line string) int {
	return strings.Count(b.String(), line)
}

// watchedFiles is a running watcher of files that can be changed.
type watchedFiles struct {
	t     *testing.T
	ca    *tlstest.CA
	files tlsconf.Files
	src   *tlsconf.Source
	reg   *prometheus.Registry
	log   *buffer
	*certwatch.Watcher
}

// watch creates certificates and starts a watcher of their files. Call it inside testutil.Bubble, so that the
// certificates are dated by the fake clock.
func watch(t *testing.T, tweaks ...func(*certwatch.Watcher)) *watchedFiles {
	t.Helper()
	w := &watchedFiles{t: t, ca: tlstest.NewCA(t, "prod"), reg: prometheus.NewRegistry(), log: new(buffer)}
	made := w.ca.Files(t, tlsconf.RoleStorage, "n1")
	dir := t.TempDir()
	w.files = tlsconf.Files{CA: filepath.Join(dir, "ca.pem"), Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem")}
	w.put(made)
	var err error
	w.src, err = tlsconf.Load(w.files)
	require.NoError(t, err)
	w.Watcher, err = certwatch.New(certwatch.Config{
		Source: w.src, Setting: "tls", Registerer: w.reg,
		Logger: hclog.New(&hclog.LoggerOptions{Output: w.log, Level: hclog.Info}),
	})
	require.NoError(t, err)
	for _, tweak := range tweaks {
		tweak(w.Watcher)
	}
	stop := testutil.Start(t.Context(), w.Run)
	t.Cleanup(func() { require.NoError(t, stop()) })
	return w
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	return []byte(testutil.ReadFile(t, path))
}

// put copies the files of f to the paths that w watches.
func (w *watchedFiles) put(f tlsconf.Files) {
	w.t.Helper()
	w.write(w.files.CA, read(w.t, f.CA))
	w.write(w.files.Cert, read(w.t, f.Cert))
	w.write(w.files.Key, read(w.t, f.Key))
}

func (w *watchedFiles) write(path string, text []byte) {
	w.t.Helper()
	require.NoError(w.t, os.WriteFile(path, text, 0o600))
}

// advanceClock advances the fake clock by half a minute and waits for the watcher.
func (w *watchedFiles) advanceClock() {
	time.Sleep(30 * time.Second)
	synctest.Wait()
}

func (w *watchedFiles) serial() string {
	leaf, _ := w.src.Certificates()
	return leaf.SerialNumber.String()
}

func (w *watchedFiles) requireReloads(loaded, failed int) {
	w.t.Helper()
	const name = "logd_tls_reloads_total"
	require.NoError(w.t, promtest.GatherAndCompare(w.reg, strings.NewReader(
		"# HELP "+name+" Reloads of changed certificate files.\n# TYPE "+name+" counter\n"+
			name+`{result="failed",setting="tls"} `+strconv.Itoa(failed)+"\n"+
			name+`{result="loaded",setting="tls"} `+strconv.Itoa(loaded)+"\n"), name))
}

func TestFilesThatChangeAreLoaded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := watch(t)
		before := w.serial()
		w.advanceClock()
		w.requireReloads(0, 0)
		w.put(w.ca.Files(t, tlsconf.RoleStorage, "n1"))
		w.advanceClock()
		require.NotEqual(t, before, w.serial())
		w.requireReloads(1, 0)
		leaf, ca := w.src.Certificates()
		series, err := testutil.FindSeries(w.reg, "logd_tls_not_after_seconds")
		require.NoError(t, err)
		require.Equal(t, float64(ca.NotAfter.Unix()), series[0].GetGauge().GetValue())
		require.Equal(t, float64(leaf.NotAfter.Unix()), series[1].GetGauge().GetValue())
		series, err = testutil.FindSeries(w.reg, "logd_tls_not_before_seconds")
		require.NoError(t, err)
		require.Equal(t, float64(ca.NotBefore.Unix()), series[0].GetGauge().GetValue())
		require.Equal(t, float64(leaf.NotBefore.Unix()), series[1].GetGauge().GetValue())
	})
}

// Kubernetes writes a new folder and swaps the link to it.
func TestFilesBehindALinkThatIsSwapped(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := watch(t)
		dir := filepath.Dir(w.files.CA)
		version := func(name string) {
			require.NoError(t, os.Mkdir(filepath.Join(dir, name), 0o700))
			f := w.ca.Files(t, tlsconf.RoleStorage, "n1")
			for path, from := range map[string]string{w.files.CA: f.CA, w.files.Cert: f.Cert, w.files.Key: f.Key} {
				w.write(filepath.Join(dir, name, filepath.Base(path)), read(t, from))
			}
			require.NoError(t, os.Symlink(name, filepath.Join(dir, "..new")))
			require.NoError(t, os.Rename(filepath.Join(dir, "..new"), filepath.Join(dir, "..data")))
		}
		version("..1")
		for _, path := range []string{w.files.CA, w.files.Cert, w.files.Key} {
			require.NoError(t, os.Remove(path))
			require.NoError(t, os.Symlink(filepath.Join("..data", filepath.Base(path)), path))
		}
		w.advanceClock()
		first := w.serial()
		version("..2")
		w.advanceClock()
		require.NotEqual(t, first, w.serial())
		w.requireReloads(2, 0)
	})
}

// If a set of files does not load, the previous set stays in use, and the failure is reported once.
func TestInvalidFilesKeepTheOldCertificates(t *testing.T) {
	for name, breakFiles := range map[string]func(w *watchedFiles){
		"gone":                      func(w *watchedFiles) { require.NoError(w.t, os.Remove(w.files.Cert)) },
		"empty":                     func(w *watchedFiles) { w.write(w.files.CA, nil) },
		"half a certificate":        func(w *watchedFiles) { b := read(w.t, w.files.Cert); w.write(w.files.Cert, b[:len(b)/2]) },
		"half a key":                func(w *watchedFiles) { b := read(w.t, w.files.Key); w.write(w.files.Key, b[:len(b)/2]) },
		"a key that does not match": func(w *watchedFiles) { w.write(w.files.Key, read(w.t, w.ca.Files(w.t, tlsconf.RoleStorage, "n1").Key)) },
		"another CA":                func(w *watchedFiles) { w.write(w.files.CA, read(w.t, tlstest.NewCA(w.t, "prod").CertFile)) },
		"another name":              func(w *watchedFiles) { w.put(w.ca.Files(w.t, tlsconf.RoleStorage, "n2")) },
		"another role":              func(w *watchedFiles) { w.put(w.ca.Files(w.t, tlsconf.RoleClient, "n1")) },
		"a world-readable key": func(w *watchedFiles) {
			w.put(w.ca.Files(w.t, tlsconf.RoleStorage, "n1"))
			require.NoError(w.t, os.Chmod(w.files.Key, 0o644))
		},
		"half a second CA": func(w *watchedFiles) {
			b := read(w.t, tlstest.NewCA(w.t, "prod").CertFile)
			w.write(w.files.CA, append(read(w.t, w.files.CA), b[:len(b)/2]...))
		},
		"expired": func(w *watchedFiles) {
			w.put(w.ca.Sign(w.t, &x509.Certificate{
				URIs:      []*url.URL{(tlsconf.Identity{Cluster: "prod", Role: tlsconf.RoleStorage, Name: "n1"}).URI()},
				NotBefore: time.Now().Add(-2 * time.Hour), NotAfter: time.Now().Add(-time.Hour),
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			testutil.Bubble(t, func(t *testing.T) {
				w := watch(t)
				before := w.serial()
				good := w.ca.Files(t, tlsconf.RoleStorage, "n1")
				breakFiles(w)
				w.advanceClock()
				w.advanceClock()
				require.Equal(t, before, w.serial())
				w.requireReloads(0, 1)
				require.Equal(t, 1, w.log.count("certificate reload failed"))

				require.NoError(t, os.Chmod(w.files.Key, 0o600))
				w.put(good)
				w.advanceClock()
				require.NotEqual(t, before, w.serial())
				w.requireReloads(1, 1)
			})
		})
	}
}

// Replacing two files one after the other does not count as a failed reload.
func TestFilesReplacedOneByOne(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := watch(t)
		before := w.serial()
		next := w.ca.Files(t, tlsconf.RoleStorage, "n1")
		w.write(w.files.Key, read(t, next.Key))
		time.Sleep(3 * time.Second) // one and a half intervals
		w.write(w.files.Cert, read(t, next.Cert))
		w.advanceClock()
		require.NotEqual(t, before, w.serial())
		w.requireReloads(1, 0)
	})
}

func TestReloadIsDoneAtOnce(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := watch(t)
		before := w.serial()
		w.put(w.ca.Files(t, tlsconf.RoleStorage, "n1"))
		use, err := w.Prepare()
		require.NoError(t, err)
		require.Equal(t, before, w.serial(), "Prepare alone changes nothing, since another part may refuse the reload")
		use()
		require.NotEqual(t, before, w.serial())
		w.advanceClock()
		w.requireReloads(1, 0)
	})
}

// A key that others could read is loaded once its mode is corrected, although its content is unchanged.
func TestAKeyIsLoadedOnceItsModeIsCorrected(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := watch(t)
		before := w.serial()
		w.put(w.ca.Files(t, tlsconf.RoleStorage, "n1"))
		require.NoError(t, os.Chmod(w.files.Key, 0o644))
		w.advanceClock()
		require.Equal(t, before, w.serial())
		require.NoError(t, os.Chmod(w.files.Key, 0o600))
		w.advanceClock()
		require.NotEqual(t, before, w.serial())
		w.requireReloads(1, 1)
	})
}

func TestAnExpiringCertificateIsLoggedDaily(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		w := watch(t, func(w *certwatch.Watcher) { w.SetCheckInterval(10 * time.Second) }) // fewer checks, since the test simulates a day
		const line = "the certificate expires soon"
		w.advanceClock()
		require.Zero(t, w.log.count(line))
		w.put(w.ca.Sign(t, &x509.Certificate{
			URIs:      []*url.URL{(tlsconf.Identity{Cluster: "prod", Role: tlsconf.RoleStorage, Name: "n1"}).URI()},
			NotBefore: time.Now().Add(-6 * 24 * time.Hour), NotAfter: time.Now().Add(30 * time.Hour),
		}))
		w.advanceClock()
		require.Equal(t, 1, w.log.count(line))
		time.Sleep(24 * time.Hour)
		synctest.Wait()
		require.Equal(t, 2, w.log.count(line))
		w.put(w.ca.Files(t, tlsconf.RoleStorage, "n1"))
		w.advanceClock()
		w.advanceClock()
		require.Equal(t, 2, w.log.count(line))
	})
}
