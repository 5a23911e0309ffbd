package provision

import (
	"fmt"
	"slices"

	"github.com/logd-io/logd/cmd/internal/standalone"
	"github.com/logd-io/logd/internal/clients/cli"
)

// Request ids belong to a principal. So the replicas of an application must share one, or a retry through another replica is
// appended twice. Two applications must not, or each gets the other's permissions and request ids.

// impliedApp returns the application of the proxies in a call without -app, which are given by their indexes in p.Machines. It
// returns "" if each keeps its name. A new proxy is a replica of the others in its call.
func (p *plan) impliedApp(proxies []int) (string, error) {
	var known, added []string
	for _, i := range proxies {
		if m := p.Machines[i]; m.Proxy {
			known = append(known, m.proxyName())
		} else {
			added = append(added, m.Name)
		}
	}
	slices.Sort(known)
	known = slices.Compact(known)
	earlier := slices.IndexFunc(p.Machines, func(m machine) bool { return m.Proxy })
	switch {
	case len(added) == 0:
		return "", nil
	case len(known) == 1:
		return known[0], nil
	case earlier >= 0:
		return "", cli.Usagef("say which application runs on %s: for a new one, add -app %[1]s; for a replica, name only one of the "+
			"existing machines beside it in -proxies, such as %s", added[0], p.hostWithPort(earlier))
	case p.ServeApp != "":
		return p.ServeApp, nil
	case len(added) > 1:
		return added[0], nil
	}
	return "", nil
}

// hostWithPort returns a machine of the plan as -proxies takes it.
func (p *plan) hostWithPort(i int) string {
	if m := p.Machines[i]; m.Port != firstPort {
		return m.address(0)
	}
	return p.Machines[i].Host
}

// principalOf returns the principal of the clients of a machine's proxy.
func (p *plan) principalOf(m machine) string {
	if m.proxyName() == p.ServeApp { // they keep their request ids, quotas and token
		return standalone.Principal
	}
	return "proxy/" + m.proxyName()
}

// servePolicy returns the rules with which the clients of a former logd serve can do what they could do there.
func (p *plan) servePolicy() string {
	if p.ServeApp == "" {
		return ""
	}
	rules := `
# The clients of logd serve keep their principal, at the proxies named %[1]s.
p, %[1]s, %[2]s, impersonate.as
p, %[2]s, *, produce
p, %[2]s, *, consume
`
	if standalone.AllowsManage(p.Machines[0].Data) {
		rules += "# They may also configure, delete and back up all topics:\np, %[2]s, *, manage\n"
		if p.ServeApp != standalone.Principal {
			rules += "p, %[1]s, *, manage\n"
		}
	}
	return fmt.Sprintf(rules, p.ServeApp, standalone.Principal)
}
