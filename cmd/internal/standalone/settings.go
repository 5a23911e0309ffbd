package standalone

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/proxy"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Principal is the name of clients with the server's token, and of local clients where no token is required. It is
// the same for both, so that request ids stay valid when the listener changes.
const Principal = "app"

const modelFile, policyFile = "model.conf", "policy.csv"

// openPolicy applies unless there is an acl block. The listener has authenticated the client already.
const openPolicy = `# logd serve overwrites this file. For other rules, name your own file in an acl block.
p, ` + proxyName + `, *, impersonate
p, admin, *, admin
p, *, *, join
p, *, *, produce
p, *, *, consume
p, *, *, manage
`

// writePolicy writes the files that apply without an acl block. With one, it removes the policy: see AllowsManage.
func (d dir) writePolicy(c config.Serve) error {
	if c.ACL.Policy != "" {
		return os.RemoveAll(d.generated(policyFile))
	}
	subject := "(g(r.sub, p.sub) || keyMatch(r.sub, p.sub))"
	for _, issuer := range c.Listener.JWT { // its tokens often go to everyone in a company
		subject += fmt.Sprintf(` && !(keyMatch(r.sub, "%s:*") && p.act == "manage")`, issuer.Name)
	}
	model := strings.Replace(authz.DefaultModel, "g(r.sub, p.sub)", subject, 1)
	return errors.Join(writeIfChanged(d.generated(modelFile), model), writeIfChanged(d.generated(policyFile), openPolicy))
}

// AllowsManage returns whether the server in dataDir last ran without an acl block, so that Principal could manage all topics.
func AllowsManage(dataDir string) bool { return exists(dir(dataDir).generated(policyFile)) }

// IsOpen returns whether the server accepts clients that present nothing. token is the value of TokenVariable.
func IsOpen(c config.Serve, token string) bool {
	return tokenSourceOf(c, token) == noToken && !c.Listener.IsAuthenticated()
}

// tokenSourceOf returns where the tokens come from. variable is the value of TokenVariable.
func tokenSourceOf(c config.Serve, variable string) tokenSource {
	switch {
	case c.Listener.TokenFile != "":
		return fromSetting
	case variable != "":
		return fromVariable
	case c.NeedsToken():
		return fromFile
	}
	return noToken
}

func nodeConfig(c config.Serve) config.Node {
	d := dir(c.DataDir)
	n := c.Node()
	n.TLS = d.certificate(tlsconf.RoleStorage)
	if n.ACL.Policy == "" {
		n.ACL = config.ACL{Model: d.generated(modelFile), Policy: d.generated(policyFile)}
	}
	return n
}

func proxyConfig(c config.Serve, source tokenSource, nodeAddr string) config.Proxy {
	d := dir(c.DataDir)
	p := c.Proxy()
	p.Upstream.TLS = d.certificate(tlsconf.RoleProxy)
	p.Principal = Principal
	p.Discovery = []config.Discovery{{Kind: "static", Nodes: []string{nodeAddr}}}
	if source == fromFile || source == fromVariable {
		p.Listener.TokenFile = d.generated(hashesFile)
		p.Listener.AllowPlaintext = p.Listener.TLS.IsZero()
	}
	return p
}

// Check checks the operator's token, and the files that c names. It opens neither the data directory nor a port.
func Check(c config.Serve, token string) error {
	source := tokenSourceOf(c, token)
	if source == fromVariable {
		if err := checkToken(token); err != nil {
			return fmt.Errorf("%s: %w", TokenVariable, err)
		}
	}
	for _, err := range []error{agent.Check(c.Node()), proxy.Check(proxyConfig(c, source, ""))} {
		if found, ok := errors.AsType[*config.Error](err); ok {
			// The generated files need not exist yet.
			found.Problems = slices.DeleteFunc(found.Problems, func(p config.Problem) bool {
				if p.Path == "listener.token_file" {
					return source != fromSetting
				}
				return !strings.HasPrefix(p.Path, "acl.") && !strings.HasPrefix(p.Path, "listener.") && !strings.HasPrefix(p.Path, "bucket")
			})
			if len(found.Problems) > 0 {
				return found
			}
		}
	}
	return nil
}
