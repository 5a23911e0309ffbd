package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/logd-io/logd/internal/cli"
	"github.com/logd-io/logd/pkg/client"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// initOptions holds the flags of init.
type initOptions struct {
	nodes, proxies, app        string
	dir, cluster, dnsName, key string
	inPlace                    bool
}

func initCommand() cli.Command {
	return cli.Command{
		Name:     "init",
		Synopsis: "Write all files for a cluster or new machines",
		Long: `Makes a directory with the cluster's CA, the admin's certificate, and a directory for each
machine with everything that belongs in its /etc: configuration, certificates, gossip key
and policy. Then it prints what to do next.

Run the command again to add machines, or to complete an interrupted run. It leaves existing
files as they are, so you can edit configurations and policy.csv. If you delete the directory
of a machine, or only its tls directory for new certificates, and name the machine again, the
command makes them again. It needs the CA's key to make certificates.

Write each machine as a DNS name or an IP address that the others can reach. If you add a port,
the node uses that port and the next two instead of 8400 to 8402, and the proxy uses ports
that are ten higher.

Each proxy may act only as its own principal, proxy/<machine>. With -app, the proxies share the
principal proxy/<app>, so a request id that is retried on another machine is appended once.
Run the command once for each application.`,
		Examples: `init -nodes node1.example.net,node2.example.net,node3.example.net -proxies app1.example.net
init -proxies web1.example.net,web2.example.net -app shop
init -nodes node1.example.net
init -in-place -nodes 127.0.0.1:7000,127.0.0.1:7020,127.0.0.1:7040 -proxies 127.0.0.1:7060`,
		Setup: func(fs *flag.FlagSet, env cli.Env) cli.Action {
			var o initOptions
			fs.StringVar(&o.nodes, "nodes", "", "`machines` with a node, separated by commas: one, three or five")
			fs.StringVar(&o.proxies, "proxies", "", "`machines` with a proxy, separated by commas: the machines on which programs use the log")
			fs.StringVar(&o.app, "app", "", "`name` of the application whose replicas run on -proxies. Default: each machine is its own")
			fs.StringVar(&o.dir, "out", "cluster", "`directory` to write to. Default: cluster")
			fs.StringVar(&o.cluster, "cluster", "", "`name` of the cluster. Default: logd")
			fs.StringVar(&o.dnsName, "dns", "", "DNS `name` for all nodes together, for clients that balance by themselves. Default: logd in the domain of the nodes")
			fs.StringVar(&o.key, "ca-key", "", "`file` with the CA's key. Default: ca/ca-key.pem in -out")
			fs.BoolVar(&o.inPlace, "in-place", false, "run everything on this machine and in these directories, to try it")
			format := cli.FormatFlag(fs)
			return func(context.Context, []string) error {
				made, err := initialize(o)
				if err != nil {
					return err
				}
				for _, warning := range made.Warnings {
					fmt.Fprintf(env.Stderr, "Warning: %s\n", warning)
				}
				return format.Answer(env.Stdout, made, made.text())
			}
		},
	}
}

// initialize makes the missing files for the machines that the flags name.
func initialize(o initOptions) (*initResult, error) {
	if o.app != "" {
		if o.proxies == "" {
			return nil, cli.Usagef("-app needs -proxies: the machines on which %s runs", o.app)
		}
		if err := tlsconf.CheckName(o.app); err != nil {
			return nil, cli.Usagef("-app: %v", err)
		}
	}
	dir, err := filepath.Abs(o.dir)
	if err != nil {
		return nil, err
	}
	p, exists, err := readPlan(dir)
	if err != nil {
		return nil, err
	}
	if exists {
		err = o.checkPlan(p)
	} else {
		p, err = o.newPlan(dir)
	}
	if err != nil {
		return nil, err
	}
	var nodes, proxies []machine
	for _, list := range []struct {
		flag, value string
		into        *[]machine
	}{{"-nodes", o.nodes, &nodes}, {"-proxies", o.proxies, &proxies}} {
		if list.value == "" {
			continue
		}
		if *list.into, err = parseMachines(list.value, p.InPlace); err != nil {
			return nil, cli.Usagef("%s: %v", list.flag, err)
		}
	}
	requested, err := p.add(dir, nodes, proxies, o.app)
	if err != nil {
		return nil, err
	}
	files := clusterFiles{plan: &p, dir: dir, caKey: cmp.Or(o.key, filepath.Join(dir, caDir, "ca-key.pem"))}
	made := slices.Clone(p.Unmade)
	if len(made) > 0 {
		if err := files.check(); err != nil {
			return nil, err
		}
		dirLock, err := p.lock(dir)
		if err != nil {
			return nil, err
		}
		if err := errors.Join(files.makeAll(), dirLock.Close()); err != nil {
			return nil, err
		}
	}
	return files.report(o.dir, requested, made), nil
}

// newPlan returns the plan for a new cluster without machines.
func (o initOptions) newPlan(dir string) (plan, error) {
	for _, path := range sharedFiles {
		if _, err := os.Lstat(filepath.Join(dir, path)); err == nil {
			return plan{}, fmt.Errorf("%s exists, and there is no %s beside it: choose another directory with -out", filepath.Join(dir, path), planFile)
		}
	}
	p := plan{Cluster: cmp.Or(o.cluster, "logd"), DNSName: strings.TrimSuffix(o.dnsName, "."), InPlace: o.inPlace, Unmade: slices.Clone(sharedFiles)}
	if err := (tlsconf.Identity{Cluster: p.Cluster, Role: tlsconf.RoleAdmin, Name: adminName}).Validate(); err != nil {
		return plan{}, &cli.UsageError{Err: err}
	}
	if p.DNSName != "" {
		if err := checkDNSName(p.DNSName); err != nil {
			return plan{}, cli.Usagef("-dns: %v", err)
		}
	}
	return p, nil
}

// checkPlan refuses flags that contradict the existing plan.
func (o initOptions) checkPlan(p plan) error {
	for _, setting := range []struct{ flag, value, current string }{{"-cluster", o.cluster, p.Cluster}, {"-dns", strings.TrimSuffix(o.dnsName, "."), p.DNSName}} {
		if setting.value != "" && setting.value != setting.current {
			return cli.Usagef("%s %s: the cluster in %s has %s, which cannot change", setting.flag, setting.value, o.dir, setting.current)
		}
	}
	if o.inPlace && !p.InPlace {
		return cli.Usagef("-in-place: the cluster in %s uses other machines; choose another directory with -out", o.dir)
	}
	return nil
}

// check returns an error if something is missing that the new files need. It changes nothing.
func (c *clusterFiles) check() error {
	for _, path := range []string{gossipFile, modelFile, rulesFile, caDir} {
		if slices.Contains(c.Unmade, path) {
			continue
		}
		if path == caDir {
			path = filepath.Join(caDir, "ca.pem")
		}
		if _, err := os.Stat(filepath.Join(c.dir, path)); err != nil {
			return fmt.Errorf("nothing was changed: the new machines need the cluster's %s: %w", path, err)
		}
	}
	if slices.Contains(c.Unmade, caDir) {
		return nil
	}
	_, err := tls.LoadX509KeyPair(c.caFile(), c.caKey)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("nothing was changed: new machines and certificates need the CA's key: copy it to %s, or give its path with -ca-key", c.caKey)
	}
	if err != nil {
		return fmt.Errorf("nothing was changed: %s is not the key of %s: %w", c.caKey, c.caFile(), err)
	}
	return nil
}

// makeAll makes all files in c.Unmade. It writes the plan before and after.
func (c *clusterFiles) makeAll() error {
	if err := c.write(c.dir); err != nil {
		return err
	}
	for _, path := range c.Unmade {
		if err := c.make(path); err != nil {
			return fmt.Errorf("%w\nRun the command again to continue", err)
		}
	}
	c.Unmade = []string{}
	return c.write(c.dir)
}

// initResult is the result of init.
type initResult struct {
	Cluster  string        `json:"cluster"`
	Dir      string        `json:"directory"`
	DNSName  string        `json:"dns_name"`
	Machines []initMachine `json:"machines"` // the machines in the flags, or all if there were none
	Made     []string      `json:"made"`     // paths in the directory
	Warnings []string      `json:"warnings"`
	Steps    []initStep    `json:"steps"`
}

type initMachine struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Node    bool   `json:"node"`
	Proxy   bool   `json:"proxy"`
}

// initStep is something to do next, with its commands.
type initStep struct {
	What     string   `json:"what"`
	Commands []string `json:"commands"`
}

func (i *initResult) text() string {
	var b strings.Builder
	if len(i.Made) == 0 {
		fmt.Fprintf(&b, "==> All files of cluster %s are in %s already\n", i.Cluster, i.Dir)
	} else {
		fmt.Fprintf(&b, "==> Wrote to %s, for cluster %s: %s\n", i.Dir, i.Cluster, strings.Join(i.Made, ", "))
	}
	for _, step := range i.Steps {
		fmt.Fprintf(&b, "\n%s\n", step.What)
		for _, command := range step.Commands {
			fmt.Fprintf(&b, "    %s\n", command)
		}
	}
	return b.String()
}

// report returns the files that were made and the user's next steps. The printed paths begin with dir. With -in-place
// they are absolute, because users start the programs in other terminals.
func (c *clusterFiles) report(dir string, requested, made []string) *initResult {
	i := &initResult{Cluster: c.Cluster, Dir: dir, DNSName: c.DNSName, Machines: []initMachine{}, Made: made, Warnings: []string{}}
	if i.Made == nil {
		i.Made = []string{}
	}
	if c.InPlace {
		dir = c.dir
	}
	start := initStep{What: "On machines with logd and logproxy, copy the files of each program and start it, in any order:"}
	if c.InPlace {
		start.What = "Start them in any order, each in its own terminal:"
	}
	for _, m := range c.Machines {
		if len(requested) > 0 && !slices.Contains(requested, m.Name) {
			continue
		}
		i.Machines = append(i.Machines, initMachine{m.Name, m.address(0), m.Node, m.Proxy})
		for _, files := range m.programs() {
			start.Commands = append(start.Commands, c.startCommands(filepath.Join(dir, files), m)...)
		}
	}
	i.Steps = append(i.Steps, start)
	first, grown := c.soleBootstrapNode()
	if grown && (slices.Contains(made, joinConfigPath(first)) || len(requested) == 0 || slices.Contains(requested, first.Name)) {
		file := cli.ShellQuote(filepath.Join(dir, joinConfigPath(first)))
		copyCommand := "scp " + file + " root@" + first.scpHost() + ":/etc/logd/logd.hcl"
		if c.InPlace {
			copyCommand = "cp " + file + " " + cli.ShellQuote(filepath.Join(dir, first.Name, "logd", "logd.hcl"))
		}
		i.Steps = append(i.Steps, initStep{
			first.Name + " began alone and keeps running. Once the others are ready, give it a configuration that joins them,\nso that it can rejoin if it ever loses its data. It needs no restart:",
			[]string{copyCommand},
		})
	}
	nodes := c.nodes()
	admin := cli.ShellQuote(filepath.Join(dir, adminName))
	i.Steps = append(i.Steps, initStep{"Check that every node is ready:", []string{
		fmt.Sprintf("logd members -address %s -ca-cert %s/ca.pem -cert %[2]s/admin.pem -key %[2]s/admin-key.pem", nodes[0].address(0), admin),
	}})
	if to, ok := c.proxyAddressFlag(requested); ok {
		i.Steps = append(i.Steps, initStep{"Programs connect to the proxy on their machine. On such a machine, write a record and read it:", []string{
			"echo hello | logd produce" + to, "logd consume" + to,
		}})
	}
	if slices.Contains(made, caDir) {
		i.Steps = append(i.Steps, initStep{What: fmt.Sprintf("Then keep %s offline. Anyone who has it can make certificates of any role;\n"+
			"logd init needs it to add machines.", filepath.Join(dir, caDir, "ca-key.pem"))})
	}
	if n := len(nodes); n%2 == 0 {
		i.Warnings = append(i.Warnings, fmt.Sprintf("%d nodes are no safer than %d: take an odd number", n, n-1))
	}
	return i
}

// proxyAddressFlag returns the -address option that reaches the first proxy on the named machines, or on any machine if
// none is named. The option is empty if the proxy has the default address. ok is false if there is no proxy.
func (c *clusterFiles) proxyAddressFlag(requested []string) (option string, ok bool) {
	for _, m := range c.Machines {
		if !m.Proxy || len(requested) > 0 && !slices.Contains(requested, m.Name) {
			continue
		}
		if address := net.JoinHostPort(m.loopbackHost(), strconv.Itoa(m.Port+proxyPort)); address != client.DefaultAddress {
			return " -address " + address, true
		}
		return "", true
	}
	return "", false
}

// startCommands returns the commands that copy the files of a program to its machine and start it.
func (c *clusterFiles) startCommands(files string, m machine) []string {
	program := filepath.Base(files)
	if c.InPlace {
		return []string{program + " agent -config " + cli.ShellQuote(filepath.Join(files, program+".hcl"))}
	}
	return []string{
		"scp -r " + cli.ShellQuote(files) + " root@" + m.scpHost() + ":/etc/",
		fmt.Sprintf("ssh root@%s 'chown -R root:%[2]s /etc/%[2]s && chmod -R g=rX /etc/%[2]s && systemctl enable --now %[2]s'", m.Host, program),
	}
}

// scpHost returns the host as scp needs it before a path.
func (m machine) scpHost() string {
	if strings.Contains(m.Host, ":") {
		return "[" + m.Host + "]"
	}
	return m.Host
}
