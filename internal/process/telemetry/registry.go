package telemetry

import (
	"runtime"
	"runtime/debug"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	release "github.com/logd-io/logd/internal/process/version"
)

// Build identifies the program.
type Build struct {
	Version  string `json:"version"`            // a tag such as v1.2.3, or a number with the commit: v1.2.3+1a2b3c4d
	Revision string `json:"revision,omitempty"` // the commit, with "+dirty" if there were changes; empty: unknown
	Go       string `json:"go"`
}

// ReadBuild returns the version together with what the toolchain has recorded in the binary. If version is empty or
// "dev", as after a plain go build or go install, it is derived from the tag or the commit.
func ReadBuild(version string) Build {
	b := Build{Version: version, Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if version == "" || version == "dev" {
		b.Version = release.Of(info)
	}
	if !ok {
		return b
	}
	commit, isDirty := release.Checkout(info)
	b.Revision = commit
	if isDirty && commit != "" {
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
