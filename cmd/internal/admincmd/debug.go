package admincmd

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/url"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
	"github.com/logd-io/logd/internal/clients/cli"
)

// Debug returns the debug command, which collects a process's diagnostics in one archive. program and version
// describe the binary that runs the command. processKind names the process in the help, such as "node". adminFlags
// adds the flags that locate its admin server.
func Debug(program, version, processKind string, adminFlags func(*flag.FlagSet, cli.Env) *cli.AdminConnect) cli.Command {
	return cli.Command{
		Name:     "debug",
		Synopsis: "Collect diagnostics of a " + processKind,
		Long: `Watches a running ` + processKind + ` for a while and collects what it reports in one
archive, to find out what is wrong with it:

  about.json         which process, when and which version; what is missing, and why
  readyz.txt         whether it can serve, and if not, why
  metrics-0s.prom    its metrics, at the beginning and at intervals
  events.jsonl       its recent events, then new ones, and its status once a second
  log.txt            its log during that time, at level debug
  goroutines.txt     the stacks of its goroutines at the end
  heap.pprof         a heap profile
  cpu.pprof          a CPU profile; these three need admin { pprof = true }

It contains no key, certificate or record, but names of nodes, addresses, principals
and files. Only you may read the archive. If you interrupt the command, the archive has
everything up to then. The command lists missing parts, and fails only if it gets nothing.`,
		Examples: "debug\ndebug -for 2m -every 10s -o - >incident.tar.gz",
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			admin := adminFlags(fs, env)
			format := cli.FormatFlag(fs)
			d := &debugRun{env: env, summary: debugSummary{Program: program, Version: version}}
			syntax.DurationVar(fs, &d.duration, "for", 30*time.Second, "`duration` of the observation. Default: 30s")
			syntax.DurationVar(fs, &d.interval, "every", 5*time.Second, "`duration` between two copies of the metrics. Default: 5s")
			fs.StringVar(&d.file, "o", "", "new `file` for the archive; - is stdout. Default: "+program+"-debug-<time>.tar.gz")
			return func(ctx context.Context, _ []string) error {
				if d.duration <= 0 || d.interval <= 0 {
					return cli.Usagef("-for and -every must be above 0")
				}
				var err error
				d.admin, err = admin.Open()
				if err != nil {
					return err
				}
				return d.run(ctx, *format)
			}
		},
	}
}

// debugRun is one run of the command.
type debugRun struct {
	env                cli.Env
	admin              *cli.Admin
	duration, interval time.Duration
	file               string // the archive
	name               string // the name of the directory in the archive

	mu      sync.Mutex
	stop    func()       // ends the collection early
	tar     *tar.Writer  // guarded by mu
	err     error        // why tar is broken; guarded by mu
	summary debugSummary // Missing is guarded by mu
}

// debugSummary is the content of about.json. With File set, it is also the result of the command.
type debugSummary struct {
	File    string        `json:"file,omitempty"`
	Program string        `json:"program"`
	Version string        `json:"version"` // the version of the command; the version of the process is in its metrics
	Address string        `json:"address"` // the address of the admin server
	Began   time.Time     `json:"began"`
	Ended   time.Time     `json:"ended"`
	Missing []missingFile `json:"missing"`
}

// missingFile is a file that is missing or incomplete.
type missingFile struct {
	File string `json:"file"`
	Why  string `json:"why"`
}

func (d *debugRun) run(ctx context.Context, format cli.Format) error {
	// If the process does not respond, or refuses to, there is no archive.
	if err := d.admin.Status(ctx, new(json.RawMessage)); err != nil {
		return err
	}
	d.summary.Began = time.Now().UTC()
	d.summary.Address = d.admin.Address()
	d.summary.Missing = []missingFile{}
	d.name = d.summary.Program + "-debug-" + d.summary.Began.Format("20060102T150405Z")
	d.file = cmp.Or(d.file, d.name+".tar.gz")
	if err := cli.MakeFile(d.env, d.file, func(w io.Writer) error { return d.pack(ctx, w) }); err != nil {
		return err
	}
	d.summary.File = d.file
	if d.file == "-" {
		d.summary.File = "stdout"
		_, err := io.WriteString(d.env.Stderr, d.summary.text())
		return err
	}
	return format.Answer(d.env.Stdout, d.summary, d.summary.text())
}

func (d *debugRun) pack(ctx context.Context, w io.Writer) error {
	z, err := gzip.NewWriterLevel(w, gzip.BestSpeed) // the machine may be overloaded
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	d.tar = tar.NewWriter(z)
	d.stop = stop
	p := cli.ShowProgress(d.env, func() string {
		return fmt.Sprintf("Watching %s for %v of %v. Ctrl-C ends it early.", d.admin.Address(), time.Since(d.summary.Began).Round(time.Second), d.duration)
	})
	d.gather(ctx)
	p.Stop()
	d.summary.Ended = time.Now().UTC()
	d.save("about.json", func(w io.Writer) error { return cli.WriteJSON(w, d.summary) })
	if d.err != nil {
		return d.err
	}
	return errors.Join(d.tar.Close(), z.Close())
}

func (g debugSummary) text() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s contains the diagnostics of %s, collected for %v.\n", g.File, g.Address, g.Ended.Sub(g.Began).Round(time.Second))
	for _, m := range g.Missing {
		fmt.Fprintf(&b, "missing: %s: %s\n", m.File, m.Why)
	}
	return b.String()
}

// gather collects diagnostics until d.duration has passed or ctx ends. In both cases it then saves the goroutine dump
// and the heap profile.
func (d *debugRun) gather(ctx context.Context) {
	uncancellable := context.WithoutCancel(ctx) // for short requests, which an interrupt does not cancel
	fetch := func(file, urlPath string) {
		d.save(file, func(w io.Writer) error { return d.admin.Copy(uncancellable, w, urlPath, cli.AdminTimeout) })
	}
	fetch("readyz.txt", "/readyz")
	watch, cancel := context.WithTimeout(ctx, d.duration)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() {
		d.save("log.txt", func(w io.Writer) error { return d.admin.Monitor(watch, url.Values{"log_level": {"debug"}}, w) })
	})
	wg.Go(func() { d.save("events.jsonl", func(w io.Writer) error { return d.events(watch, w) }) })
	wg.Go(func() {
		profile := fmt.Sprint("/debug/pprof/profile?seconds=", max(1, int(d.duration/time.Second)))
		d.save("cpu.pprof", func(w io.Writer) error { return d.admin.Copy(ctx, w, profile, d.duration+cli.AdminTimeout) })
	})
	sample(ctx, d.duration, d.interval, func(at time.Duration) { fetch(fmt.Sprintf("metrics-%v.prom", at), "/metrics") })
	<-watch.Done()
	wg.Wait()
	fetch("goroutines.txt", "/debug/pprof/goroutine?debug=2")
	fetch("heap.pprof", "/debug/pprof/heap")
}

// sample runs the callback at each multiple of interval that is less than length, until ctx ends. If it falls behind,
// it skips to the newest multiple that is due. It never skips the first or the last multiple.
func sample(ctx context.Context, duration, interval time.Duration, take func(at time.Duration)) {
	began := time.Now()
	last := (duration - 1).Truncate(interval)
	timer := time.NewTimer(interval)
	defer timer.Stop()
	for at := time.Duration(0); ; at = min(time.Since(began).Truncate(interval), last) {
		take(at)
		if at == last {
			return
		}
		timer.Reset(at + interval - time.Since(began))
		select {
		case <-timer.C:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// maxDebugFileBytes is the largest size of a file in the archive.
const maxDebugFileBytes = 16 << 20

// save adds the output of write to the archive as a file. If write fails without any output,
// there is only an entry in the list of missing files.
func (d *debugRun) save(name string, write func(io.Writer) error) {
	// A tar header needs the size. The buffer also keeps write, which may last the whole run, outside the lock.
	var w boundedBuffer
	err := write(&w)
	b := w.b.Bytes()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		d.summary.Missing = append(d.summary.Missing, missingFile{name, err.Error()})
		if len(b) == 0 {
			return
		}
	}
	if d.err == nil {
		d.err = d.tar.WriteHeader(&tar.Header{Name: path.Join(d.name, name), Mode: 0o600, Size: int64(len(b)), ModTime: time.Now()})
	}
	if d.err == nil {
		_, d.err = d.tar.Write(b)
	}
	if d.err != nil {
		d.stop()
	}
}

// boundedBuffer is a buffer that takes up to maxDebugFileBytes bytes. It does not embed its buffer, whose
// ReadFrom has no limit.
type boundedBuffer struct{ b bytes.Buffer }

var errTruncated = fmt.Errorf("cut after %d MiB", maxDebugFileBytes>>20)

// Write appends p. At the limit it returns errTruncated, and the buffer ends with the last whole line
// that fits, however the caller divided its writes. A buffer without a line end stays full.
func (b *boundedBuffer) Write(p []byte) (int, error) {
	free := maxDebugFileBytes - b.b.Len()
	if len(p) <= free {
		return b.b.Write(p)
	}
	b.b.Write(p[:free])
	if end := bytes.LastIndexByte(b.b.Bytes(), '\n'); end >= 0 {
		b.b.Truncate(end + 1)
	}
	return 0, errTruncated
}

// event is one line of events.jsonl.
type event struct {
	At   time.Time       `json:"at"`   // when the command received it
	Kind string          `json:"kind"` // event, status, gone
	Data json.RawMessage `json:"data"`
}

func (d *debugRun) events(ctx context.Context, w io.Writer) error {
	lines := json.NewEncoder(w)
	return d.admin.EventsWithRecent(ctx, func(kind string, data []byte) error {
		return lines.Encode(event{time.Now().UTC(), kind, data})
	})
}
