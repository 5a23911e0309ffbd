package config

import (
	"cmp"
	"os"
	"reflect"
	"time"
)

// MirrorFile is the configuration of logd mirror and its subcommands.
type MirrorFile struct {
	Mirror Mirror `hcl:"mirror,block"`

	// Roles for standard SPIFFE ids, like "proxy=spiffe://example.org/ns/*/sa/*": docs/ops/security.md. Empty: such
	// ids are refused.
	SPIFFERoles []string `hcl:"spiffe_roles,optional"`

	// "trace", "debug", "info", "warn", "error" or "off".
	LogLevel string `hcl:"log_level,optional"`
	// "text" or "json", on standard error.
	LogFormat string `hcl:"log_format,optional"`

	origins origins // where each value comes from, by HCL path; nil if the struct was not loaded
	sources sources // the files it was loaded from
}

// Mirror is what the process copies, from the source to the target.
type Mirror struct {
	// Names of topics, with * for any text. The target adds them to its remembered names.
	// Empty: the remembered names, or all topics if the target has none.
	Topics []string `hcl:"topics,optional"`
	// The rate limit for copying, in bytes of records per second. The target never catches up if it is below the
	// source's produce rate. 0: no limit.
	Rate Size `hcl:"rate,optional"`
	// How far the target may be behind while the mirror counts as ready. Too low a value reports every burst. A high one
	// hides how much a failover would lose.
	MaxLag time.Duration `hcl:"max_lag,optional"`
	// How long the mirror looks for a leader before the cluster counts as unreachable. Keep it above the time of an
	// election. A high value reports an outage late.
	Timeout time.Duration `hcl:"timeout,optional"`
	// host:port to bind for the page, /metrics and /readyz.
	AdminAddress string `hcl:"admin_address,optional"`

	From MirrorCluster `hcl:"from,block"`
	To   MirrorCluster `hcl:"to,block"`
}

// MirrorCluster is one of the two clusters. Its certificate has role admin.
type MirrorCluster struct {
	// host:port of nodes. The mirror learns the others from the leader.
	Addresses []string `hcl:"addresses,optional"`
	TLS       TLS      `hcl:"tls,block"`
}

// DefaultMirror returns the default configuration of a mirror, which names no cluster.
func DefaultMirror() MirrorFile {
	return MirrorFile{
		Mirror:   Mirror{MaxLag: time.Minute, Timeout: 15 * time.Second, AdminAddress: "127.0.0.1:8422"},
		LogLevel: "info", LogFormat: "text",
	}
}

// LoadMirror loads and validates a mirror's configuration. A cluster without TLS settings of its own uses the shared
// ones. The error is an *Error.
func LoadMirror(from From, shared TLS) (MirrorFile, error) {
	c := DefaultMirror()
	l := newLoader()
	l.load(from, nodePrefix, reflect.ValueOf(&c).Elem())
	c.Mirror.From.TLS = cmp.Or(c.Mirror.From.TLS, shared)
	c.Mirror.To.TLS = cmp.Or(c.Mirror.To.TLS, shared)
	c.origins = l.origins
	c.sources = l.parser.Files()
	return c, l.combineProblems(c.Validate())
}

// IsMirror returns whether the files in from.Paths configure a mirror. They do if they have at least one mirror block,
// and the top-level settings that only a node knows do not outnumber the mirror blocks.
func IsMirror(from From) bool {
	l := newLoader()
	mirror := reflect.ValueOf(MirrorFile{})
	node := reflect.ValueOf(Node{})
	var blocks, others int
	for _, path := range from.Paths {
		files, _ := l.expand(path) // loading reports the problems
		for _, file := range files {
			if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
				continue // a pipe would be empty when it is loaded
			}
			if body := l.parse(file); body != nil {
				blocks += len(exclusiveRanges(body, mirror, node))
				others += len(exclusiveRanges(body, node, mirror))
			}
		}
	}
	return blocks > 0 && blocks >= others
}

// MirrorTypos does the same as NodeTypos for a mirror.
func MirrorTypos(environ []string) []Typo {
	return typos(environ, nodePrefix, reflect.ValueOf(MirrorFile{}))
}

// Settings returns every setting of the mirror, in the order of the reference.
func (c *MirrorFile) Settings() []Setting { return settings(reflect.ValueOf(c).Elem(), c.origins) }

// Validate returns all problems as an *Error, or nil. A cluster may be missing, since some commands need only one.
func (c *MirrorFile) Validate() error {
	v := &validator{origins: c.origins}
	m := &c.Mirror
	v.spiffeRoles(c.SPIFFERoles)
	v.dialAddrs("mirror.from.addresses", m.From.Addresses)
	v.tls("mirror.from.tls", m.From.TLS, len(m.From.Addresses) > 0)
	v.dialAddrs("mirror.to.addresses", m.To.Addresses)
	v.tls("mirror.to.tls", m.To.TLS, len(m.To.Addresses) > 0)
	if m.Rate != 0 {
		checkRange(v, "mirror.rate", m.Rate, 64*KiB, 1024*GiB)
	}
	checkRange(v, "mirror.max_lag", m.MaxLag, time.Second, 30*24*time.Hour)
	checkRange(v, "mirror.timeout", m.Timeout, 100*time.Millisecond, time.Hour)
	v.bind("mirror.admin_address", m.AdminAddress)
	v.logging(c.LogLevel, c.LogFormat)
	v.texts(reflect.ValueOf(c).Elem())
	return v.err()
}

// Found returns findings as an *Error that says where each setting comes from, or nil if there are none.
func (c *MirrorFile) Found(f Findings) error { return c.origins.found(f, c.sources) }
