package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/internal/net/lookup"
	"github.com/logd-io/logd/pkg/tlsconf"
	"github.com/logd-io/logd/pkg/vfs"
)

// planFile is the file with the plan in a cluster's directory.
const planFile = "cluster.json"

// firstPort is the default for a machine's first port. proxyPort is relative to the machine's first port.
const (
	firstPort = 8400
	proxyPort = 10 // the first of a proxy's three ports: for clients, gossip and admin
)

// plan lists the machines of a cluster and the files that are still missing. It is written before
// the files are made, so that another run can complete an interrupted one.
type plan struct {
	Cluster  string    `json:"cluster"`
	DNSName  string    `json:"dns_name"` // in the certificates of all nodes
	InPlace  bool      `json:"in_place"`
	Machines []machine `json:"machines"`
	Unmade   []string  `json:"unmade"` // missing files and directories, in the order in which to make them

	original []byte // the content of the plan file when it was read; nil: there was none
}

// machine runs a node, a proxy, or both.
type machine struct {
	Name  string `json:"name"` // used in the machine's certificates, and as the name of its directory
	Host  string `json:"host"`
	Port  int    `json:"port"` // the first of its ports
	Node  bool   `json:"node"`
	First bool   `json:"first"` // the node is one of the nodes that bootstrap the cluster
	Proxy bool   `json:"proxy"`
	App   string `json:"app,omitempty"` // the application of its proxy; empty: the machine is its own
}

// proxyName returns the name in the proxy's certificate. Replicas of an application have the same one. The policy derives
// the principal from it, and so needs no rule for each application.
func (m machine) proxyName() string { return cmp.Or(m.App, m.Name) }

// programs returns the directories of a machine's programs.
func (m machine) programs() (dirs []string) {
	if m.Node {
		dirs = append(dirs, filepath.Join(m.Name, "logd"))
	}
	if m.Proxy {
		dirs = append(dirs, filepath.Join(m.Name, "logproxy"))
	}
	return dirs
}

// address returns the machine's host:port. The argument is relative to the machine's first port.
func (m machine) address(port int) string { return net.JoinHostPort(m.Host, strconv.Itoa(m.Port+port)) }

// loopbackHost returns the address at which programs on the machine reach its proxy.
func (m machine) loopbackHost() string {
	if net.ParseIP(m.Host).IsLoopback() {
		return m.Host
	}
	return "127.0.0.1"
}

// readPlan returns the plan in a directory. ok is false if there is none.
func readPlan(dir string) (p plan, ok bool, err error) {
	text, err := os.ReadFile(filepath.Join(dir, planFile))
	if errors.Is(err, fs.ErrNotExist) {
		return plan{}, false, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &p)
	}
	if err != nil {
		return plan{}, false, fmt.Errorf("%s: %w", filepath.Join(dir, planFile), err)
	}
	p.original = text
	return p, true, nil
}

// lock locks the cluster's directory until the returned file is closed. It fails if another run
// has locked it, or has changed the plan since it was read.
func (p *plan) lock(dir string) (*os.File, error) {
	if err := (vfs.OS{}).MkdirAll(dir); err != nil {
		return nil, err
	}
	dirLock, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(dirLock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		var current []byte
		if current, err = os.ReadFile(filepath.Join(dir, planFile)); errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		if err == nil && !bytes.Equal(current, p.original) {
			err = syscall.EWOULDBLOCK
		}
	}
	if errors.Is(err, syscall.EWOULDBLOCK) {
		err = fmt.Errorf("nothing was changed: another logd init is running in %s; run this one again after it", dir)
	}
	if err != nil {
		return nil, errors.Join(err, dirLock.Close())
	}
	return dirLock, nil
}

func (p *plan) write(dir string) error {
	text, err := json.MarshalIndent(p, "", "  ")
	if err != nil {
		return err
	}
	return vfs.WriteFileAtomic(vfs.OS{}, filepath.Join(dir, planFile), append(text, '\n'))
}

// nodes returns the machines with a node.
func (p *plan) nodes() (nodes []machine) {
	for _, m := range p.Machines {
		if m.Node {
			nodes = append(nodes, m)
		}
	}
	return nodes
}

// soleBootstrapNode returns the node that began the cluster by itself, if one did and others have
// joined since.
func (p *plan) soleBootstrapNode() (machine, bool) {
	nodes := p.nodes()
	first := slices.DeleteFunc(slices.Clone(nodes), func(m machine) bool { return !m.First })
	if len(first) != 1 || len(nodes) == 1 {
		return machine{}, false
	}
	return first[0], true
}

// bootstrapExpect returns the bootstrap_expect of a node; 0: it only joins.
func (p *plan) bootstrapExpect(m machine) (n int) {
	if first, grown := p.soleBootstrapNode(); !m.First || grown && m == first {
		return 0
	}
	for _, other := range p.Machines {
		if other.First {
			n++
		}
	}
	return n
}

// findOrAddMachine returns the plan's machine that has the same host and port as the given one. If there is none, it
// names the given machine and adds it to the plan.
func (p *plan) findOrAddMachine(a machine, kind string) (*machine, error) {
	for i := range p.Machines {
		m := &p.Machines[i]
		if m.Host != a.Host {
			continue
		}
		if m.Port == a.Port {
			return m, nil
		}
		if !p.InPlace {
			return nil, cli.Usagef("%s has ports from %d and from %d: a machine has only one directory in /etc for each program; with -in-place, each gets its own", a.Host, m.Port, a.Port)
		}
	}
	a.Name = p.unusedName(a.Host, kind)
	if err := (tlsconf.Identity{Cluster: "any", Role: tlsconf.RoleStorage, Name: a.Name}).Validate(); err != nil {
		return nil, &cli.UsageError{Err: err}
	}
	p.Machines = append(p.Machines, a)
	return &p.Machines[len(p.Machines)-1], nil
}

// unusedName returns an unused name for a machine: the first label of the host, and more labels if that
// is taken. For an IP address it returns kind and a number.
func (p *plan) unusedName(host, kind string) string {
	taken := func(name string) bool {
		return name == caDir || name == adminName || slices.ContainsFunc(p.Machines, func(m machine) bool { return m.Name == name || m.App == name })
	}
	if net.ParseIP(host) == nil {
		labels := strings.Split(host, ".")
		for i := range labels {
			if name := strings.Join(labels[:i+1], "-"); !taken(name) {
				return name
			}
		}
		kind = labels[0] + "-"
	}
	for i := 1; ; i++ {
		if name := kind + strconv.Itoa(i); !taken(name) {
			return name
		}
	}
}

// sharedName returns a DNS name for all nodes, in their domain if they share one.
func sharedName(nodes []machine) string {
	domain := ""
	for i, m := range nodes {
		_, hostDomain, ok := strings.Cut(m.Host, ".")
		if !ok || net.ParseIP(m.Host) != nil || i > 0 && hostDomain != domain {
			return "logd"
		}
		domain = hostDomain
	}
	return "logd." + domain
}

// parseMachines parses a list of hosts with optional ports.
func parseMachines(list string, inPlace bool) (all []machine, err error) {
	for word := range strings.SplitSeq(list, ",") {
		m, err := parseMachine(strings.TrimSpace(word), inPlace)
		if err != nil {
			return nil, err
		}
		if slices.Contains(all, m) {
			return nil, fmt.Errorf("%q appears twice", word)
		}
		all = append(all, m)
	}
	return all, nil
}

// numericLastLabel matches a host that was probably meant to be an IP address.
var numericLastLabel = regexp.MustCompile(`(^|\.)[0-9]+$`)

func parseMachine(word string, inPlace bool) (machine, error) {
	if strings.Contains(word, "/") {
		return machine{}, fmt.Errorf("%q: write a name or an IP address, without a scheme", word)
	}
	m := machine{Host: strings.Trim(word, "[]"), Port: firstPort}
	if host, port, err := net.SplitHostPort(word); err == nil {
		const maxPort = 65535 - proxyPort - 2
		if m.Port, err = strconv.Atoi(port); err != nil || m.Port < 1 || m.Port > maxPort {
			return m, fmt.Errorf("%q: the first port of a machine must be from 1 to %d", word, maxPort)
		}
		m.Host = host
	}
	ip := net.ParseIP(m.Host)
	if ip == nil {
		m.Host = strings.ToLower(strings.TrimSuffix(m.Host, "."))
		if err := checkDNSName(m.Host); err != nil {
			return m, err
		}
		if strings.HasPrefix(m.Host, "*") || numericLastLabel.MatchString(m.Host) {
			return m, fmt.Errorf("%q is neither the name of a machine nor an IP address", word)
		}
	} else {
		m.Host = ip.String()
	}
	switch {
	case ip != nil && ip.IsUnspecified():
		return m, fmt.Errorf("%q cannot be reached by others", word)
	case lookup.IsLoopback(m.Host) && !inPlace:
		return m, fmt.Errorf("%q is a local address: write a name that others can reach, or run everything on this machine with -in-place", word)
	case m.Host == "localhost":
		m.Host = "127.0.0.1"
	}
	return m, nil
}

// add adds machines to the plan and returns their names. It adds their missing files to Unmade. Unless app is empty,
// it becomes the application of the proxies.
func (p *plan) add(dir string, nodes, proxies []machine, app string) (requested []string, err error) {
	isNewCluster := len(p.nodes()) == 0
	for _, a := range nodes {
		m, err := p.findOrAddMachine(a, "node")
		if err != nil {
			return nil, err
		}
		m.First = m.First || isNewCluster && !m.Node
		m.Node = true
		requested = append(requested, m.Name)
	}
	for _, a := range proxies {
		m, err := p.findOrAddMachine(a, "proxy")
		if err != nil {
			return nil, err
		}
		if app != "" && app != m.proxyName() {
			files := filepath.Join(dir, m.Name, "logproxy")
			if _, err := os.Lstat(files); err == nil {
				return nil, cli.Usagef("-app %s: the proxy of %s has a certificate for %s; to replace it, delete %s first", app, m.Host, m.proxyName(), files)
			}
		}
		m.Proxy, m.App = true, cmp.Or(app, m.App)
		requested = append(requested, m.Name)
	}
	if len(p.nodes()) == 0 {
		return nil, cli.Usagef("-nodes is required: a new cluster needs at least one node")
	}
	if err := cmp.Or(p.checkPorts(), p.checkApps()); err != nil {
		return nil, err
	}
	p.DNSName = cmp.Or(p.DNSName, sharedName(p.nodes()))
	for _, m := range p.Machines {
		for _, program := range m.programs() {
			if slices.Contains(requested, m.Name) && !p.addIfMissing(dir, program) {
				p.addIfMissing(dir, filepath.Join(program, tlsDir))
			}
		}
	}
	if first, ok := p.soleBootstrapNode(); ok {
		p.addIfMissing(dir, joinConfigPath(first))
	}
	p.addIfMissing(dir, adminName)
	return requested, nil
}

// checkApps refuses a proxy that would get an application's principal only because of its machine's name.
func (p *plan) checkApps() error {
	for _, m := range p.Machines {
		if m.Proxy && m.App == "" && slices.ContainsFunc(p.Machines, func(other machine) bool { return other.App == m.Name }) {
			return cli.Usagef("the proxy of %s and the application %s would share a principal: choose another name with -app, "+
				"or name that machine in -proxies with -app %[2]s", m.Host, m.Name)
		}
	}
	return nil
}

// checkPorts refuses programs that would listen on the same port of a host.
func (p *plan) checkPorts() error {
	type port struct {
		host string
		port int
	}
	taken := map[port]string{}
	for _, m := range p.Machines {
		for _, first := range m.firstPorts() {
			for i := range 3 {
				at := port{m.Host, first + i}
				if other, ok := taken[at]; ok {
					return cli.Usagef("%s and %s would both have port %d of %s: leave %d between the ports of two machines", other, m.Name, at.port, m.Host, 2*proxyPort)
				}
				taken[at] = m.Name
			}
		}
	}
	return nil
}

// firstPorts returns the first of the three ports of each program on the machine.
func (m machine) firstPorts() (ports []int) {
	if m.Node {
		ports = append(ports, m.Port)
	}
	if m.Proxy {
		ports = append(ports, m.Port+proxyPort)
	}
	return ports
}

// addIfMissing adds a path to Unmade if the path does not exist. It returns whether the path is missing.
func (p *plan) addIfMissing(dir, path string) bool {
	if _, err := os.Lstat(filepath.Join(dir, path)); err == nil {
		return false
	}
	if !slices.Contains(p.Unmade, path) {
		p.Unmade = append(p.Unmade, path)
	}
	return true
}
