package proxy

import (
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/internal/named"
	"github.com/logd-io/logd/pkg/proxy/tokens"
	"github.com/logd-io/logd/pkg/registrar"
	"github.com/logd-io/logd/pkg/tlsconf"
)

// Check opens the files that cfg names, as Open does, and reports everything that is
// wrong with them, as a *config.Error. It opens neither data_dir nor a port.
func Check(cfg config.Proxy) error {
	_, _, found := certificates(&cfg)
	if cfg.Listener.TokenFile != "" {
		if _, err := tokens.Open(cfg.Listener.TokenFile); err != nil {
			found = append(found, config.Finding{Path: "listener.token_file", Err: err})
		}
	}
	if cfg.HasGossip() {
		if _, err := cfg.GossipKeys(); err != nil {
			found = append(found, config.Finding{Path: "gossip.key_file", Err: err})
		}
	}
	for _, d := range cfg.Discovery {
		if d.Kind == "zookeeper" { // the proxy would start without these files, and look for them again
			found = append(found, named.ServersetFiles("discovery.zookeeper", d.Serverset())...)
		}
	}
	return cfg.Found(append(found, registrar.CheckFiles(cfg.Register)...))
}

// certificates loads the proxy's certificates for nodes (up) and for clients (down, nil for plaintext).
func certificates(cfg *config.Proxy) (up, down *tlsconf.Source, found config.Findings) {
	// Nodes accept a forwarded principal only from a certificate with the proxy role.
	up, found = named.Certificate("upstream.tls", cfg.Upstream.TLS, named.Holder{Role: tlsconf.RoleProxy, Name: cfg.Name, Cluster: cfg.Cluster})
	if !cfg.Listener.TLS.IsZero() {
		var more config.Findings
		down, more = named.Certificate("listener.tls", cfg.Listener.TLS, named.Holder{})
		found = append(found, more...)
	}
	return up, down, found
}
