package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"text/template"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/authz"
	"github.com/logd-io/logd/pkg/membership"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// The names of the files and directories in a cluster's directory, other than the machines' own.
const (
	caDir      = "ca"
	adminName  = "admin" // name of the admin's certificate and its directory
	gossipFile = "gossip.key"
	modelFile  = "model.conf"
	rulesFile  = "policy.csv"
	tlsDir     = "tls" // in the directory of each program
)

// sharedFiles lists the files that are made once, in this order.
var sharedFiles = []string{gossipFile, modelFile, rulesFile, caDir, adminName}

// joinConfigPath returns the path of the replacement configuration that the node of a single-node cluster needs once
// more nodes are added. See makeJoinConfig.
func joinConfigPath(m machine) string { return filepath.Join(m.Name, "logd.hcl.new") }

// clusterModel is authz.DefaultModel, extended by names that end in *.
var clusterModel = "# The casbin model of policy.csv: a rule is for a name, for a group, or for all names that begin\n" +
	"# with the text before a *.\n" +
	strings.Replace(authz.DefaultModel, "g(r.sub, p.sub)", "(g(r.sub, p.sub) || keyMatch(r.sub, p.sub))", 1)

// clusterRules is a policy that needs no change when machines are added.
const clusterRules = `# p, <name in the certificate>, <topic>, <action>: produce, consume, admin, join.
# A call needs a rule that allows it. Every node has this file, and reads it again when it changes.

# A rule grants no more than the certificate's role allows: only nodes join.
p, *, *, join

# Each proxy acts only as proxy/<the name in its certificate>: the principal in its logproxy.hcl.
p, *, proxy/{self}, impersonate.as
# A proxy with a TLS listener also needs the names of its clients:
# p, gateway, shop-*, impersonate.as

# The programs beside proxies may use all topics. To keep applications apart, replace these two
# rules with rules like: p, proxy/shop, orders.*, produce
p, proxy/*, *, produce
p, proxy/*, *, consume

p, admin, *, admin
p, admin, *, produce
p, admin, *, consume

# Clients with certificates of their own, like alice:
# p, alice, *, produce
# p, alice, *, consume
# The topic * means all topics, and orders.* means the topics that begin with "orders.":
# p, bob, orders.*, consume
`

var nodeTemplate = hclTemplate(`# A node of logd. Every other setting has a default: logd validate -show <this file>

name = {{q .Name}}
cluster = {{q .Cluster}}

data_dir = {{q .Data}}
bind_addr = {{q .Bind}}
advertise_addr = {{q .Host}}
{{- if .Expect}}

# The first nodes wait for each other, and begin the cluster together. Later starts ignore this.
bootstrap_expect = {{.Expect}}
{{- end}}
{{- if .Join}}
retry_join = {{.Join}}
{{- end}}

gossip_key_file = {{q .GossipKey}}
{{- if .Ports}}

ports {
  rpc    = {{index .Ports 0}}
  gossip = {{index .Ports 1}}
  admin  = {{index .Ports 2}}
}
{{- end}}

tls {
  ca_file   = {{q .CA}}
  cert_file = {{q .Cert}}
  key_file  = {{q .Key}}
}

acl {
  model  = {{q .Model}}
  policy = {{q .Rules}}
}
`)

var proxyTemplate = hclTemplate(`# A proxy of logd. Every other setting has a default: logproxy validate -show <this file>

name = {{q .Name}}
cluster = {{q .Cluster}}
principal = {{q .Principal}} # the name of its clients in the nodes' policy; only proxies with the same principal share request ids

data_dir = {{q .Data}}

listener {
  address = {{q .Listener}}
}

gossip {
  address    = {{q .Gossip}}
{{- if .Advertise}}
  advertise_address = {{q .Advertise}}
{{- end}}
  retry_join = {{.Join}}
  key_file   = {{q .GossipKey}}
}

admin {
  address = {{q .Admin}}
}

upstream {
  tls {
    ca_file   = {{q .CA}}
    cert_file = {{q .Cert}}
    key_file  = {{q .Key}}
  }
}
`)

func hclTemplate(text string) *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{"q": hclString}).Parse(text))
}

// hclString quotes s as an HCL string, and escapes HCL's template sequences.
func hclString(s string) string {
	return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(strconv.Quote(s))
}

// clusterFiles makes the files of a plan.
type clusterFiles struct {
	*plan
	dir   string // absolute
	caKey string
}

// make atomically creates one file or directory of the plan. It leaves an existing one unchanged.
func (c *clusterFiles) make(path string) error {
	target := filepath.Join(c.dir, path)
	if _, err := os.Lstat(target); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	fsys := vfs.OS{}
	if err := fsys.MkdirAll(filepath.Dir(target)); err != nil {
		return err
	}
	switch path {
	case gossipFile:
		return vfs.WriteFileAtomic(fsys, target, []byte(membership.GenerateKey()+"\n"))
	case modelFile:
		return vfs.WriteFileAtomic(fsys, target, []byte(clusterModel))
	case rulesFile:
		return vfs.WriteFileAtomic(fsys, target, []byte(clusterRules))
	}
	for _, m := range c.Machines {
		if path == joinConfigPath(m) {
			return c.makeJoinConfig(m, target)
		}
	}
	tempDir := target + vfs.TempSuffix
	if err := os.RemoveAll(tempDir); err != nil {
		return err
	}
	if err := fsys.MkdirAll(tempDir); err != nil {
		return err
	}
	if err := c.fill(path, tempDir); err != nil {
		return errors.Join(err, os.RemoveAll(tempDir))
	}
	if err := fsys.SyncDir(tempDir); err != nil {
		return err
	}
	if err := fsys.Rename(tempDir, target); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(target))
}

// fill writes the files of one of the plan's directories, named by path, into the temporary directory dir.
func (c *clusterFiles) fill(path, dir string) error {
	switch path {
	case caDir:
		return tlsconf.CreateCA(tlsconf.CAParams{
			Cluster: c.Cluster, CertFile: filepath.Join(dir, "ca.pem"), KeyFile: filepath.Join(dir, "ca-key.pem"),
		})
	case adminName:
		return c.writeCertificate(dir, adminName, tlsconf.Identity{Role: tlsconf.RoleAdmin, Name: adminName}, nil, nil)
	}
	for _, m := range c.Machines {
		switch path {
		case filepath.Join(m.Name, "logd"):
			return c.fillNode(m, dir)
		case filepath.Join(m.Name, "logproxy"):
			return c.fillProxy(m, dir)
		case filepath.Join(m.Name, "logd", tlsDir):
			return c.writeNodeCertificate(m, dir)
		case filepath.Join(m.Name, "logproxy", tlsDir):
			return c.writeProxyCertificate(m, dir)
		}
	}
	return fmt.Errorf("%s: %s belongs to no machine of the plan", planFile, path)
}

// writeCertificate writes the certificate <name>.pem, its key and the CA's certificate into dir.
func (c *clusterFiles) writeCertificate(dir, name string, holder tlsconf.Identity, dns []string, ips []net.IP) error {
	if err := (vfs.OS{}).MkdirAll(dir); err != nil {
		return err
	}
	if err := copyFile(c.caFile(), filepath.Join(dir, "ca.pem")); err != nil {
		return err
	}
	return tlsconf.CreateCert(tlsconf.CertParams{
		CAFile: c.caFile(), CAKeyFile: c.caKey, Identity: holder, DNS: dns, IPs: ips,
		CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+"-key.pem"),
	})
}

func (c *clusterFiles) caFile() string { return filepath.Join(c.dir, caDir, "ca.pem") }

func copyFile(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS{}, to, text)
}

// names returns the names and addresses for a certificate of the machine.
func (m machine) names(more ...string) (dns []string, ips []net.IP) {
	if ip := net.ParseIP(m.Host); ip != nil {
		return more, []net.IP{ip}
	}
	for _, name := range more {
		if name != m.Host {
			dns = append(dns, name)
		}
	}
	return append([]string{m.Host}, dns...), nil
}

func (c *clusterFiles) writeNodeCertificate(m machine, dir string) error {
	dns, ips := m.names(c.DNSName)
	return c.writeCertificate(dir, m.Name, tlsconf.Identity{Role: tlsconf.RoleStorage, Name: m.Name}, dns, ips)
}

func (c *clusterFiles) writeProxyCertificate(m machine, dir string) error {
	dns, ips := m.names()
	return c.writeCertificate(dir, m.Name, tlsconf.Identity{Role: tlsconf.RoleProxy, Name: m.proxyName()}, dns, ips)
}

// settings holds the values for both templates.
type settings struct {
	Name, Cluster, Data, Host, GossipKey, Join string
	CA, Cert, Key, Model, Rules                string

	Bind   string
	Expect int
	Ports  []int // none: the defaults

	Principal, Listener, Gossip, Advertise, Admin string // only a proxy's template uses these
}

// settings returns the settings that nodes and proxies share, with the paths for the program.
func (c *clusterFiles) settings(m machine, program string) settings {
	etc, data := filepath.Join("/etc", program), filepath.Join("/var/lib", program)
	if c.InPlace {
		etc, data = filepath.Join(c.dir, m.Name, program), filepath.Join(c.dir, m.Name, program+"-data")
	} else if program == "logd" {
		data = "/var/lib/logd/data"
	}
	s := settings{
		Name: m.Name, Cluster: c.Cluster, Data: data, Host: m.Host, GossipKey: filepath.Join(etc, gossipFile), Join: c.retryJoin(m, program),
		CA: filepath.Join(etc, tlsDir+"/ca.pem"), Cert: filepath.Join(etc, tlsDir, m.Name+".pem"), Key: filepath.Join(etc, tlsDir, m.Name+"-key.pem"),
		Model: filepath.Join(etc, modelFile), Rules: filepath.Join(etc, rulesFile), Bind: "0.0.0.0",
	}
	if ip := net.ParseIP(m.Host); ip.IsLoopback() {
		s.Bind = m.Host
	} else if ip != nil && ip.To4() == nil {
		s.Bind = "::"
	}
	return s
}

// retryJoin returns the value of retry_join for a program on machine m. A proxy gets all nodes, and a node gets all
// nodes except itself.
func (c *clusterFiles) retryJoin(m machine, program string) string {
	var addrs []string
	for _, n := range c.nodes() {
		if n.Name != m.Name || program == "logproxy" {
			addrs = append(addrs, hclString(n.address(1)))
		}
	}
	return "[" + strings.Join(addrs, ", ") + "]"
}

func (c *clusterFiles) nodeSettings(m machine) settings {
	s := c.settings(m, "logd")
	if s.Expect = c.bootstrapExpect(m); s.Expect == 1 {
		s.Join = "" // otherwise it would wait for itself
	}
	if m.Port != firstPort {
		s.Ports = []int{m.Port, m.Port + 1, m.Port + 2}
	}
	return s
}

func (c *clusterFiles) fillNode(m machine, dir string) error {
	if err := c.writeNodeCertificate(m, filepath.Join(dir, tlsDir)); err != nil {
		return err
	}
	for _, name := range []string{gossipFile, modelFile, rulesFile} {
		if err := copyFile(filepath.Join(c.dir, name), filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	file := filepath.Join(dir, "logd.hcl")
	if err := writeTemplate(nodeTemplate, file, c.nodeSettings(m)); err != nil {
		return err
	}
	conf, err := config.LoadNode(config.From{Paths: []string{file}, Flags: map[string]string{
		"tls.ca_file": filepath.Join(dir, tlsDir+"/ca.pem"), "tls.cert_file": filepath.Join(dir, tlsDir, m.Name+".pem"),
		"tls.key_file": filepath.Join(dir, tlsDir, m.Name+"-key.pem"), "gossip_key_file": filepath.Join(dir, gossipFile),
		"acl.model": filepath.Join(dir, modelFile), "acl.policy": filepath.Join(dir, rulesFile),
	}})
	if err != nil {
		return err
	}
	return agent.Check(conf)
}

func (c *clusterFiles) fillProxy(m machine, dir string) error {
	if err := c.writeProxyCertificate(m, filepath.Join(dir, tlsDir)); err != nil {
		return err
	}
	if err := copyFile(filepath.Join(c.dir, gossipFile), filepath.Join(dir, gossipFile)); err != nil {
		return err
	}
	s := c.settings(m, "logproxy")
	s.Name, s.Principal = m.proxyName(), "proxy/"+m.proxyName()
	if net.ParseIP(m.Host) != nil {
		s.Advertise = m.Host
	}
	port := func(host string, i int) string { return net.JoinHostPort(host, strconv.Itoa(m.Port+proxyPort+i)) }
	s.Listener, s.Gossip, s.Admin = port(m.loopbackHost(), 0), port(s.Bind, 1), port(m.loopbackHost(), 2)
	file := filepath.Join(dir, "logproxy.hcl")
	if err := writeTemplate(proxyTemplate, file, s); err != nil {
		return err
	}
	conf, err := config.LoadProxy(config.From{Paths: []string{file}, Flags: map[string]string{
		"upstream.tls.ca_file": filepath.Join(dir, tlsDir+"/ca.pem"), "upstream.tls.cert_file": filepath.Join(dir, tlsDir, m.Name+".pem"),
		"upstream.tls.key_file": filepath.Join(dir, tlsDir, m.Name+"-key.pem"), "gossip.key_file": filepath.Join(dir, gossipFile),
	}})
	if err != nil {
		return err
	}
	return proxy.Check(conf)
}

// bootstrapExpectOne matches bootstrap_expect, with its comment, in the configuration of a node that began
// alone.
var bootstrapExpectOne = regexp.MustCompile(`(?m)^([ \t]*#.*\n)?bootstrap_expect *= *1\b.*$`)

// makeJoinConfig writes a new configuration for a node that bootstrapped the cluster alone. It replaces
// bootstrap_expect with a retry_join of the other nodes, and keeps all other settings. With the old configuration, the
// node would bootstrap a second cluster if it lost its data.
func (c *clusterFiles) makeJoinConfig(m machine, target string) error {
	text, err := os.ReadFile(filepath.Join(c.dir, m.Name, "logd", "logd.hcl"))
	if errors.Is(err, fs.ErrNotExist) {
		return writeTemplate(nodeTemplate, target, c.nodeSettings(m))
	}
	if err != nil {
		return err
	}
	text = bootstrapExpectOne.ReplaceAllLiteral(text, []byte("retry_join = "+c.retryJoin(m, "logd")))
	return vfs.WriteFileAtomic(vfs.OS{}, target, text)
}

func writeTemplate(t *template.Template, file string, s settings) error {
	var text bytes.Buffer
	if err := t.Execute(&text, s); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS{}, file, config.Format(text.Bytes()))
}
