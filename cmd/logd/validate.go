package main

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/logd-io/logd/cmd/internal/validate"
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/internal/clients/cli"
	"github.com/logd-io/logd/internal/replica/store/datadir"
	"github.com/logd-io/logd/pkg/agent"
	"github.com/logd-io/logd/pkg/mirror"
)

// mirrorConfigKind returns the checks that the validate command uses for a mirror's configuration.
func mirrorConfigKind() validate.Kind {
	return validate.Kind{
		Is:    config.IsMirror,
		Typos: config.MirrorTypos,
		Check: func(from config.From, files bool) error {
			conf, err := loadMirror(from)
			if err != nil {
				return err
			}
			return mirror.Check(conf, files)
		},
		Settings: func(from config.From) ([]config.Setting, error) {
			conf, err := loadMirror(from)
			return conf.Settings(), err
		},
	}
}

// loadMirror loads a mirror's configuration. A cluster without TLS settings uses the files named by LOGD_CACERT,
// LOGD_CERT and LOGD_KEY.
func loadMirror(from config.From) (config.MirrorFile, error) {
	env := cli.Env{Environ: from.Environ}
	return config.LoadMirror(from, config.TLS{CAFile: env.Getenv("LOGD_CACERT"), CertFile: env.Getenv("LOGD_CERT"), KeyFile: env.Getenv("LOGD_KEY")})
}

// nodeConfigKind returns the help text and the checks that the validate command uses for a node's configuration.
func nodeConfigKind() validate.Kind {
	return validate.Kind{
		Name: "node",
		Long: `Checks files and directories as 'logd agent -config' would read them together, and reports
all problems at once. Variables in the environment take precedence over the files (LOGD_ and
a setting's path in capitals, like LOGD_PORTS_RPC).

If the settings are valid, the command also reads the files that they name, unless you set
-no-files: the certificates, which have to be valid, signed by the CA, and of role storage;
their keys; the gossip key; the model and policy of the acl; and the bucket's credentials.
Run it as the node's user, which must be able to read them. It binds no port, and touches neither
data_dir nor the bucket: 'logd bucket check' tries that.

Files with a mirror block are checked as 'logd mirror -config' would read them.
Use -serve for the files of 'logd serve -config'.`,
		Examples: "validate /etc/logd\nvalidate -show /etc/logd\nvalidate -no-files -format json node1.hcl",
		Check:    checkNodeConfig,
		Typos:    config.NodeTypos,
		Others:   []validate.Kind{serveConfigKind(), mirrorConfigKind()},
		Settings: func(from config.From) ([]config.Setting, error) {
			conf, err := config.LoadNode(from)
			return conf.Settings(), err
		},
		Warnings: func(from config.From) []string {
			conf, err := config.LoadNode(from)
			if err != nil {
				return nil
			}
			return agent.PolicyWarnings(conf)
		},
	}
}

func checkNodeConfig(from config.From, files bool) error {
	conf, err := config.LoadNode(from)
	if err != nil {
		return err
	} else if !files {
		return checkBucketLocation(conf)
	}
	if err := checkDataDir(conf); err != nil {
		return err
	}
	return agent.Check(conf)
}

// checkDataDir returns an error if LOGD_DATA_DIR has quotes, spaces or a line end around its value, and a node's data
// exists under that literal name. Older versions used the value as it is. This version strips those characters, and so
// would start an empty log in another directory.
func checkDataDir(conf config.Node) error {
	dir := conf.DataDirInQuotes()
	if dir == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, datadir.NodeIDFile)); err != nil {
		return nil //nolint:nilerr // there is no node's data
	}
	return fmt.Errorf("LOGD_DATA_DIR is %q, which means %s, but a node has its data in a directory with the literal name %q: "+
		"move it to %s, and correct the variable", dir, conf.DataDir, dir, conf.DataDir)
}
