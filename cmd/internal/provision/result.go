package provision

import (
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/pkg/client"
)

// Result describes what Run has made, and how to start it.
type Result struct {
	Cluster  string    `json:"cluster"`
	Dir      string    `json:"directory"`
	DNSName  string    `json:"dns_name"`
	Machines []Machine `json:"machines"` // the machines in the options, or all if there were none
	Made     []string  `json:"made"`     // paths in the directory
	Warnings []string  `json:"warnings"`
	Steps    []Step    `json:"steps"`
}

// Machine says which programs a machine runs.
type Machine struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	Node    bool   `json:"node"`
	Proxy   bool   `json:"proxy"`
}

// Step is something to do next, with its commands.
type Step struct {
	What     string   `json:"what"`
	Commands []string `json:"commands"`
}

// report returns the files that were made and the user's next steps. The printed paths begin with dir. With -in-place
// they are absolute, because users start the programs in other terminals.
func (c *clusterFiles) report(dir string, requested, made []string) *Result {
	i := &Result{Cluster: c.Cluster, Dir: dir, DNSName: c.DNSName, Machines: []Machine{}, Made: made, Warnings: []string{}}
	if c.InPlace {
		dir = c.dir
	}
	start := Step{What: "On machines with logd and logproxy, copy the files of each program and start it, in any order:"}
	if c.InPlace {
		start.What = "Start them in any order, each in its own terminal:"
	}
	for _, m := range c.Machines {
		if len(requested) > 0 && !slices.Contains(requested, m.Name) {
			continue
		}
		i.Machines = append(i.Machines, Machine{m.Name, m.address(0), m.Node, m.Proxy})
		for _, files := range m.programs() {
			start.Commands = append(start.Commands, c.startCommands(filepath.Join(dir, files), m)...)
		}
	}
	if m := c.Machines[0]; m.Data != "" && slices.Contains(requested, m.Name) {
		i.Steps = append(i.Steps, Step{What: fmt.Sprintf("%s takes over the records in %s. Keep logd serve stopped, and copy\n"+
			"its retain, topics, topic, log and bucket settings into the logd.hcl of every node, and any rules of its own into policy.csv.", m.Name, m.Data)})
	}
	i.Steps = append(i.Steps, c.kafkaSteps(dir, requested, made)...)
	i.Steps = append(i.Steps, start)
	first, grown := c.soleBootstrapNode()
	isRequested := len(requested) == 0 || slices.Contains(requested, first.Name)
	if grown && (isRequested || slices.Contains(made, joinConfigPath(first))) {
		file := cli.ShellQuote(filepath.Join(dir, joinConfigPath(first)))
		copyCommand := "scp " + file + " root@" + first.scpHost() + ":/etc/logd/logd.hcl"
		if c.InPlace {
			copyCommand = "cp " + file + " " + cli.ShellQuote(filepath.Join(dir, first.Name, "logd", "logd.hcl"))
		}
		i.Steps = append(i.Steps, Step{
			first.Name + " began alone and keeps running. Once the others are ready, give it a configuration that joins them,\nso that it can rejoin if it ever loses its data. It needs no restart:",
			[]string{copyCommand},
		})
	}
	nodes := c.nodes()
	admin := cli.ShellQuote(filepath.Join(dir, adminName))
	i.Steps = append(i.Steps, Step{"Check that every node is ready:", []string{
		fmt.Sprintf("logd members -address %s -ca-cert %s/ca.pem -cert %[2]s/admin.pem -key %[2]s/admin-key.pem", nodes[0].address(0), admin),
	}})
	if to, ok := c.proxyAddressFlag(requested); ok {
		i.Steps = append(i.Steps, Step{"Programs connect to the proxy on their machine. On such a machine, write a record and read it:", []string{
			"echo hello | logd produce" + to, "logd consume" + to,
		}})
	}
	if slices.Contains(made, caDir) {
		i.Steps = append(i.Steps, Step{What: fmt.Sprintf("Then keep %s offline. Anyone who has it can make certificates of any role;\n"+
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
