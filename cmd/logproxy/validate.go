package main

import (
	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/proxy"
)

// proxyConfigKind returns the help text and the checks that the validate command uses for a proxy's configuration.
func proxyConfigKind() validate.Kind {
	return validate.Kind{
		Name: "proxy",
		Long: `Checks files and directories as 'logproxy agent -config' would read them together, and
reports all problems at once. Variables in the environment take precedence over the files
(LOGPROXY_ and a setting's path in capitals, like LOGPROXY_LISTENER_ADDRESS). To check the
variables alone, give the path /dev/null.

If the settings are valid, the command also reads the files that they name, unless you set
-no-files: the certificates, which have to be valid and signed by the CA; their keys; and the
gossip key. The upstream certificate needs role proxy. Run the command as the proxy's user, who
must be able to read the files. It binds no port, calls no issuer, and does not touch data_dir.`,
		Examples: "validate /etc/logproxy\nvalidate -show /etc/logproxy\nvalidate -no-files -format json proxy.hcl",
		Check:    checkProxyConfig,
		Typos:    config.ProxyTypos,
		Warnings: func(from config.From) []string {
			if conf, err := config.LoadProxy(from); err == nil && conf.HasGossip() && len(conf.Gossip.RetryJoin) == 0 {
				return []string{"gossip.retry_join is empty: gossip finds no node until a reload adds an address."}
			}
			return nil
		},
		Settings: func(from config.From) ([]config.Setting, error) {
			conf, err := config.LoadProxy(from)
			return conf.Settings(), err
		},
	}
}

func checkProxyConfig(from config.From, files bool) error {
	conf, err := config.LoadProxy(from)
	if err != nil || !files {
		return err
	}
	return proxy.Check(conf)
}
