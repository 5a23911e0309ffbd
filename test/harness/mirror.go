package harness

import (
	"net"
	"path/filepath"
)

// MirrorFlags returns the flags that name both clusters to logd mirror and its subcommands.
func MirrorFlags(from, to *Cluster) (flags []string) {
	for name, c := range map[string]*Cluster{"-from": from, "-to": to} {
		for _, n := range c.Nodes {
			flags = append(flags, name, n.RPC)
		}
		files := c.Cert("admin")
		flags = append(flags, name+"-ca-cert", files.CA, name+"-cert", files.Cert, name+"-key", files.Key)
	}
	return flags
}

// NewMirror returns a mirror of the topics that match pattern, without starting it.
func NewMirror(from, to *Cluster, pattern string) *Process {
	return &Process{
		Name: "mirror", Path: filepath.Join(to.opt.Bin, "logd"), Log: filepath.Join(to.opt.Dir, "mirror.log"),
		Args: append([]string{"mirror", "-topic", pattern, "-admin-address", net.JoinHostPort(to.Host(201), "0")}, MirrorFlags(from, to)...),
	}
}
