package topicrestore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/base/wait"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/node/authz"
	"github.com/logd-io/logd/internal/process/telemetry"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/tlsconf"
)

const (
	dataDir  = "data" // in nodeDir
	nodeName = "restore"
	loopback = "127.0.0.1"
	// anyPort lets the system choose. An agent would otherwise ask for the ports of its last start, which may be taken by now.
	anyPort = loopback + ":0"
	// nodeTimeout limits one call to the private node, whose disk may still be busy with the import.
	nodeTimeout = time.Minute
	policy      = "p, admin, *, admin\np, admin, *, manage\np, admin, *, consume\np, " + nodeName + ", *, join\n"
)

// privateNode serves the imported topic, on loopback and only to a certificate in the work directory. It is passive: it
// neither expires records nor adds jobs, however long the restore takes.
type privateNode struct {
	agent *agent.Agent
	admin config.TLS
	calls *cluster      // nil until the node is ready
	ended chan struct{} // closed once err is set
	err   error
}

// startNode does nothing if the node runs.
func (j *job) startNode(ctx context.Context) (err error) {
	if j.node != nil {
		return nil
	}
	// An agent would found an empty cluster in place of a missing directory.
	if _, err := os.Stat(j.nodeFile(dataDir)); err != nil {
		return fmt.Errorf("the work directory has lost the imported topic: %w; end the restore with -abort, and begin again in another -work-dir", err)
	}
	j.node, err = openNode(j.dir.file(nodeDir), j.Listen)
	if err == nil {
		err = j.node.awaitReady(ctx)
	}
	if err == nil {
		err = j.node.dial(ctx, j.cluster.connect.Dialer)
	}
	if err != nil {
		return fmt.Errorf("start the private node in %s: %w", j.dir.file(nodeDir), err)
	}
	return nil
}

func (j *job) stopNode() error {
	n := j.node
	if n == nil {
		return nil
	}
	j.node = nil
	if n.calls != nil {
		n.calls.close()
	}
	err := n.agent.Close()
	<-n.ended
	return err
}

func openNode(dir string, listen func(network, address string) (net.Listener, error)) (*privateNode, error) {
	if listen == nil {
		listen = net.Listen
	}
	c := config.DefaultNode()
	c.DataDir = filepath.Join(dir, dataDir)
	c.BindAddr = loopback
	c.AdvertiseAddr = loopback
	c.Ports = config.Ports{}
	c.Log.ScrubRate = 0
	c.ACL = config.ACL{Model: filepath.Join(dir, "model.conf"), Policy: filepath.Join(dir, "policy.csv")}
	if err := errors.Join(os.WriteFile(c.ACL.Model, []byte(authz.DefaultModel), 0o600), os.WriteFile(c.ACL.Policy, []byte(policy), 0o600)); err != nil {
		return nil, err
	}
	n := &privateNode{ended: make(chan struct{})}
	var err error
	c.TLS, n.admin, err = createCertificates(dir)
	if err != nil {
		return nil, err
	}
	n.agent, err = agent.Open(c, agent.Deps{
		Standalone: true, IsPassive: true,
		Listen: func(network, _ string) (net.Listener, error) { return listen(network, anyPort) },
		OpenAdmin: func(o telemetry.AdminOptions) (*telemetry.Admin, error) {
			o.Address = anyPort
			o.Listen = listen
			return telemetry.OpenAdmin(o)
		},
	})
	if err != nil {
		return nil, err
	}
	go func() {
		defer close(n.ended)
		n.err = n.agent.Run(context.Background()) // stopNode ends it
	}()
	return n, nil
}

// createCertificates replaces those of an earlier run, which a kill may have left incomplete.
func createCertificates(dir string) (node, admin config.TLS, _ error) {
	ca := tlsconf.CAParams{Cluster: nodeName, CertFile: filepath.Join(dir, "ca.pem"), KeyFile: filepath.Join(dir, "ca-key.pem"), Force: true}
	if err := tlsconf.CreateCA(ca); err != nil {
		return node, admin, err
	}
	create := func(role tlsconf.Role, name string) (config.TLS, error) {
		f := config.TLS{CAFile: ca.CertFile, CertFile: filepath.Join(dir, name+".pem"), KeyFile: filepath.Join(dir, name+"-key.pem")}
		return f, tlsconf.CreateCert(tlsconf.CertParams{
			CAFile: ca.CertFile, CAKeyFile: ca.KeyFile, Identity: tlsconf.Identity{Cluster: nodeName, Role: role, Name: name},
			IPs: []net.IP{net.ParseIP(loopback)}, CertFile: f.CertFile, KeyFile: f.KeyFile, Force: true,
		})
	}
	node, nodeErr := create(tlsconf.RoleStorage, nodeName)
	admin, adminErr := create(tlsconf.RoleAdmin, "admin")
	return node, admin, errors.Join(nodeErr, adminErr)
}

// awaitReady returns once the node leads, and has applied its whole log.
func (n *privateNode) awaitReady(ctx context.Context) error {
	return wait.Poll(ctx, 10*time.Millisecond, func() (bool, error) {
		if wait.IsClosed(n.ended) {
			return false, n.err
		}
		v := n.agent.View()
		return v.IsLeader && v.Ready, nil
	})
}

func (n *privateNode) dial(ctx context.Context, dialer func(context.Context, string) (net.Conn, error)) (err error) {
	certs := cli.Certs{CACert: n.admin.CAFile, Cert: n.admin.CertFile, Key: n.admin.KeyFile}
	n.calls, err = dialCluster(ctx, &cli.Connect{Address: n.agent.Addr(), Timeout: nodeTimeout, Certs: certs, Dialer: dialer})
	return err
}

// imported describes the topic and its dead letters in the private node.
func (j *job) imported(ctx context.Context) (*description, error) {
	d, err := j.node.calls.describe(ctx, j.name())
	if err != nil {
		return nil, fmt.Errorf("the private node: %w", err)
	}
	return d, nil
}
