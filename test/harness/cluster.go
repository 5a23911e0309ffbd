package harness

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// The default ports of logd and logproxy. Cluster.Addr says where a process listens for each.
const (
	rpcPort    = 8400
	gossipPort = 8401
	adminPort  = 8402

	proxyPort       = 8410
	proxyGossipPort = 8411
	proxyAdminPort  = 8412
)

// Options describes a Cluster.
type Options struct {
	Bin   string // directory with the programs logd and logproxy
	Dir   string // directory for certificates, configurations, data and logs; "": a temporary one that Close removes
	Nodes int    // storage nodes that bootstrap together; 0: 3
	// Heartbeat is Raft's heartbeat timeout; 0 leaves the default. Slow machines and race builds
	// need a second.
	Heartbeat time.Duration
	// Hold is the hold_timeout of proxies without a produce block; 0: long enough for a failover.
	Hold time.Duration
	// NodeConfig and ProxyConfig are appended to every configuration file.
	NodeConfig  string
	ProxyConfig string
	// Hosts puts each process in its own network namespace; nil: all are on loopback.
	Hosts *Hosts
}

// Cluster is a set of processes on addresses of their own, so that clusters do not collide.
type Cluster struct {
	opt    Options
	subnet *Subnet  // nil with Options.Hosts, and where 127.0.0.1 is the only loopback address
	ports  *portMap // nil unless all processes are on 127.0.0.1
	key    string
	temp   string // the directory that Close removes, if any
	Nodes  []*Node
	Proxy  []*Proxy

	statsCalls sync.WaitGroup // the calls of Leader that wait for a node's answer
}

// Node is one logd process.
type Node struct {
	*Process
	Name    string
	RPC     string // host:port
	Gossip  string
	Admin   string
	DataDir string
	Config  string
}

// Proxy is one logproxy process.
type Proxy struct {
	*Process
	Name   string
	Addr   string // the address of the plaintext listener: host:port or unix:///path
	Admin  string
	Config string
}

// New makes certificates and configurations for a cluster. It starts nothing.
func New(opt Options) (_ *Cluster, err error) {
	opt.Nodes = cmp.Or(opt.Nodes, 3)
	c := &Cluster{opt: opt}
	var raw [32]byte
	if _, err := rand.Read(raw[:]); err != nil {
		return nil, err
	}
	c.key = base64.StdEncoding.EncodeToString(raw[:])
	if opt.Dir == "" {
		c.temp, err = os.MkdirTemp("", "logd-cluster-")
		if err != nil {
			return nil, err
		}
		c.opt.Dir = c.temp
	}
	if opt.Hosts == nil {
		if err := c.reserveLoopback(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.createCA(); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	for range opt.Nodes {
		if _, err := c.AddNode(opt.Nodes); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

// Dir returns the directory with the files of the cluster.
func (c *Cluster) Dir() string { return c.opt.Dir }

// AddNode adds a node without starting it. expect is its bootstrap_expect: 0 for a node that
// joins an existing cluster.
func (c *Cluster) AddNode(expect int) (*Node, error) {
	i := len(c.Nodes) + 1
	name := fmt.Sprintf("node%d", i)
	host := c.Host(i)
	n := &Node{
		Name:    name,
		RPC:     c.Addr(i, rpcPort),
		Gossip:  c.Addr(i, gossipPort),
		Admin:   c.Addr(i, adminPort),
		DataDir: filepath.Join(c.opt.Dir, name),
		Config:  filepath.Join(c.opt.Dir, name+".hcl"),
	}
	cert, err := c.Issue(c.CA(), "storage", name, host)
	if err != nil {
		return nil, err
	}
	var join []string
	for j := range min(3, c.opt.Nodes) {
		join = append(join, strconv.Quote(c.gossip(j+1)))
	}
	heartbeat := ""
	if c.opt.Heartbeat > 0 {
		heartbeat = fmt.Sprintf("raft { heartbeat_timeout = %q }\n", c.opt.Heartbeat.String())
	}
	text := fmt.Sprintf(`name             = %q
cluster          = %q
data_dir         = %q
bind_addr        = %q
bootstrap_expect = %d
retry_join       = [%s]
gossip_key       = %q
log_level        = "info"

tls {
  ca_file   = %q
  cert_file = %q
  key_file  = %q
}
%s%s%s`, name, clusterName, n.DataDir, host, expect,
		strings.Join(join, ", "), c.key, cert.CA, cert.Cert, cert.Key, c.portsBlock(i), heartbeat, c.opt.NodeConfig)
	if err := os.WriteFile(n.Config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	n.Process, err = c.process(i, name, filepath.Join(c.opt.Bin, "logd"), "agent", "-config", n.Config)
	if err != nil {
		return nil, err
	}
	c.Nodes = append(c.Nodes, n)
	return n, nil
}

func (c *Cluster) process(i int, name string, argv ...string) (*Process, error) {
	if c.opt.Hosts != nil {
		var err error
		argv, err = c.opt.Hosts.Command(i, argv)
		if err != nil {
			return nil, err
		}
	}
	return &Process{Name: name, Path: argv[0], Args: argv[1:], Log: filepath.Join(c.opt.Dir, "log", name+".log")}, nil
}

func (c *Cluster) gossip(i int) string { return c.Addr(i, gossipPort) }

// defaultHold is the hold_timeout of a proxy that sets none.
const defaultHold = 10 * time.Second

// AddProxy adds a proxy without starting it. extra is appended to its configuration.
func (c *Cluster) AddProxy(extra string) (*Proxy, error) {
	i := len(c.Proxy) + 1
	name := fmt.Sprintf("proxy%d", i)
	host := c.Host(100 + i)
	p := &Proxy{
		Name:   name,
		Addr:   c.listener(name, 100+i),
		Admin:  c.Addr(100+i, proxyAdminPort),
		Config: filepath.Join(c.opt.Dir, name+".hcl"),
	}
	cert, err := c.Issue(c.CA(), "proxy", name, host)
	if err != nil {
		return nil, err
	}
	text := fmt.Sprintf(`name      = %q
cluster   = %q
log_level = "info"

listener {
  address = %q
}

gossip {
  address    = %q
  retry_join = [%q, %q, %q]
  key        = %q
}

admin {
  address = %q
}

upstream {
  tls {
    ca_file   = %q
    cert_file = %q
    key_file  = %q
  }
}
%s
%s`, name, clusterName, p.Addr, c.Addr(100+i, proxyGossipPort),
		c.gossip(1), c.gossip(2), c.gossip(3), c.key, p.Admin, cert.CA, cert.Cert, cert.Key, c.opt.ProxyConfig, extra)
	if hold := cmp.Or(c.opt.Hold, max(defaultHold, 10*c.opt.Heartbeat)); hold != defaultHold && !strings.Contains(text, "produce {") {
		text += fmt.Sprintf("\nproduce { hold_timeout = %q }\n", hold) // a failover takes up to five heartbeat timeouts
	}
	if err := os.WriteFile(p.Config, []byte(text), 0o600); err != nil {
		return nil, err
	}
	p.Process, err = c.process(100+i, name, filepath.Join(c.opt.Bin, "logproxy"), "agent", "-config", p.Config)
	if err != nil {
		return nil, err
	}
	c.Proxy = append(c.Proxy, p)
	return p, nil
}

// Gossip returns what another member needs to join the cluster's gossip: the cluster's name, its
// key, and the members to contact.
func (c *Cluster) Gossip() (label, key string, join []string) {
	return clusterName, c.key, []string{c.gossip(1), c.gossip(2), c.gossip(3)}
}

// listener returns the address for a proxy's clients. That is a loopback address or, with Options.Hosts, a unix
// socket, since plaintext must not leave the machine.
func (c *Cluster) listener(name string, host int) string {
	if c.opt.Hosts != nil {
		return "unix://" + filepath.Join(c.opt.Dir, name+".sock")
	}
	return c.Addr(host, proxyPort)
}

// Start starts every process that is not running.
func (c *Cluster) Start() error {
	var errs []error
	for _, p := range c.Processes() {
		if !p.IsRunning() {
			errs = append(errs, p.Start())
		}
	}
	return errors.Join(errs...)
}

// readyTimeout is how long Up waits. A cluster usually needs a second or two.
const readyTimeout = 30 * time.Second

// Up makes and starts a cluster with one proxy, and waits until everything can serve and a node
// leads. The caller has to close the returned cluster. After an error, Up closes it and returns nil.
func Up(ctx context.Context, opt Options) (c *Cluster, proxy *Proxy, leader *Node, err error) {
	c, err = New(opt)
	if err != nil {
		return nil, nil, nil, err
	}
	proxy, err = c.AddProxy("")
	if err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	if err = c.Start(); err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout, fmt.Errorf("%s have passed", readyTimeout))
	defer cancel()
	if err = c.Ready(ctx); err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	leader, err = c.Leader(ctx)
	if err != nil {
		return nil, nil, nil, errors.Join(err, c.Close())
	}
	return c, proxy, leader, nil
}

// Close kills the processes that still run and waits for their end.
func (c *Cluster) Close() error {
	var errs []error
	for _, p := range c.Processes() {
		if p.IsRunning() {
			errs = append(errs, p.Kill())
		}
	}
	c.statsCalls.Wait()
	if c.subnet != nil {
		c.subnet.Close()
	}
	if c.ports != nil {
		c.ports.close()
	}
	return errors.Join(append(errs, os.RemoveAll(c.temp))...)
}

// Processes returns the processes of all nodes and proxies.
func (c *Cluster) Processes() []*Process {
	var all []*Process
	for _, n := range c.Nodes {
		all = append(all, n.Process)
	}
	for _, p := range c.Proxy {
		all = append(all, p.Process)
	}
	return all
}

// Ready waits until every running node has caught up with a leader and every
// running proxy can serve. It fails if a process has ended unnoticed.
func (c *Cluster) Ready(ctx context.Context) error {
	for _, n := range c.Nodes {
		if n.shouldRun() {
			if err := c.NodeReady(ctx, n); err != nil {
				return err
			}
		}
	}
	for _, p := range c.Proxy {
		if p.shouldRun() {
			if err := c.ProxyReady(ctx, p); err != nil {
				return err
			}
		}
	}
	return nil
}

// NodeReady waits until n has caught up with a leader.
func (c *Cluster) NodeReady(ctx context.Context, n *Node) error {
	return c.awaitReady(ctx, n.Process, func() error { return httpOK(ctx, "http://"+n.Admin+"/readyz") })
}

// ProxyReady waits until p can serve.
func (c *Cluster) ProxyReady(ctx context.Context, p *Proxy) error {
	return c.awaitReady(ctx, p.Process, func() error { return httpOK(ctx, "http://"+p.Admin+"/readyz") })
}

func (c *Cluster) awaitReady(ctx context.Context, p *Process, ok func() error) error {
	err := Until(ctx, func() error {
		if !p.IsRunning() {
			return Permanent(fmt.Errorf("%s has ended", p.Name))
		}
		return ok()
	})
	if err != nil {
		return fmt.Errorf("%s is not ready: %w; the end of its log:\n%s", p.Name, err, p.Tail(30))
	}
	return nil
}
