package named

import (
	"github.com/logd-io/logd/config"
	"github.com/logd-io/logd/pkg/discovery/zk"
)

// Serverset converts a configuration block into the zk.Config for its serverset. The caller sets Dial.
func Serverset(r config.Register) zk.Config {
	return zk.Config{
		Servers: r.Servers, Path: r.Path, SessionTimeout: r.SessionTimeout,
		User: r.User, Password: r.Password, PasswordFile: r.PasswordFile,
		CAFile: r.TLS.CAFile, CertFile: r.TLS.CertFile, KeyFile: r.TLS.KeyFile,
	}
}

// ServersetFiles returns the problems of the files that the block at path names.
func ServersetFiles(path string, r config.Register) (found config.Findings) {
	password, tls := Serverset(r).Files()
	if password != nil {
		found = append(found, config.Finding{Path: path + ".password_file", Err: password})
	}
	if tls != nil {
		found = append(found, config.Finding{Path: path + ".tls", Err: tls})
	}
	return found
}
