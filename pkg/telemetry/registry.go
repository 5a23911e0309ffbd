package telemetry

import (
	"cmp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
)

// Build identifies the program.
type Build struct {
	Version  string `json:"version"`            // the release or the version of the commit; "dev" if neither is known
	Revision string `json:"revision,omitempty"` // the commit, with "+dirty" if there were changes; empty: unknown
	Go       string `json:"go"`
}

// ReadBuild returns the version together with what the toolchain has recorded in the binary.
func ReadBuild(version string) Build {
	b := Build{Version: cmp.Or(version, "dev"), Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	if v, released := strings.CutPrefix(info.Main.Version, "v"); released && b.Version == "dev" {
		b.Version = v // from go install or a checkout
	}
	dirty := false
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Revision = s.Value
		case "vcs.modified":
			dirty = s.Value == "true"
		}
	}
	if dirty && b.Revision != "" {
		b.Revision += "+dirty"
	}
	return b
}

// String returns what the version command prints after the program's name.
func (b Build) String() string {
	s := b.Version
	if b.Revision != "" {
		s += " (" + b.Revision + ")"
	}
	return s + " " + b.Go
}

// NewRegistry returns the registry for a process, with metrics about the build, the Go runtime
// and the process. program is the prefix of our own names: "logd" or "logproxy".
func NewRegistry(program string, b Build) *prometheus.Registry {
	reg := prometheus.NewRegistry()
	build := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: program + "_build_info",
		Help: "Always 1; the labels tell which build is running.",
	}, []string{"version", "revision", "goversion"})
	build.WithLabelValues(b.Version, b.Revision, b.Go).Set(1)
	reg.MustRegister(build, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return reg
}
