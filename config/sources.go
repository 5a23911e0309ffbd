package config

import (
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/logd-io/logd/internal/base/syntax"
)

// sourceSettings lists the kinds of discovery with the settings that each may have.
var sourceSettings = map[string][]string{
	"serf":      nil,
	"static":    {"nodes"},
	"dns":       {"name", "port", "srv", "interval"},
	"zookeeper": {"servers", "path", "user", "password", "password_file", "session_timeout", "tls"},
}

// discoveryPaths returns the paths of the settings of all kinds of discovery, such as discovery.dns.name.
func discoveryPaths() (paths []string) {
	for _, f := range leaves(reflect.ValueOf(Discovery{}), "") {
		name, _, _ := strings.Cut(f.path, ".")
		paths = append(paths, "discovery."+sourceOf(name)+"."+f.path)
	}
	return paths
}

// sourceOf returns the kind of discovery that has the setting.
func sourceOf(setting string) string {
	for kind, settings := range sourceSettings {
		if slices.Contains(settings, setting) {
			return kind
		}
	}
	return ""
}

func (v *validator) discovery(c *Proxy) {
	for _, d := range c.Discovery {
		path := "discovery." + d.Kind
		if _, known := sourceSettings[d.Kind]; !known {
			v.add(path, "unknown source %q: there are \"serf\", \"static\", \"dns\" and \"zookeeper\"", d.Kind)
			continue
		}
		v.foreignSettings(path, d)
		switch d.Kind {
		case "static":
			if len(d.Nodes) == 0 {
				v.add(path+".nodes", "required: the host:port RPC addresses of the nodes")
			}
			v.dialAddrs(path+".nodes", d.Nodes)
		case "dns":
			v.dns(path, d)
		case "zookeeper":
			v.zookeeper(path, d.Serverset())
		}
	}
}

// foreignSettings reports settings that belong to another kind of discovery.
func (v *validator) foreignSettings(path string, d Discovery) {
	value := reflect.ValueOf(d)
	for i := range value.NumField() {
		name, kind := tag(value.Type().Field(i))
		if kind == "label" || value.Field(i).IsZero() || slices.Contains(sourceSettings[d.Kind], name) {
			continue
		}
		hint := ""
		if d.Kind == "serf" && name == "nodes" {
			hint = "; here it is gossip.retry_join"
		}
		v.add(path+"."+name, "belongs to discovery %q%s", sourceOf(name), hint)
	}
}

func (v *validator) dns(path string, d Discovery) {
	if v.required(path+".name", d.Name) {
		v.host(path+".name", d.Name)
		if !syntax.IsVisible(d.Name) || strings.ContainsAny(d.Name, "/:[]") {
			v.add(path+".name", "%q: a DNS name, without a port", d.Name)
		} else if !hasLabels(d.Name) {
			v.add(path+".name", "%q: a DNS name is labels of 1 to 63 bytes with dots between them", d.Name)
		}
	}
	switch {
	case d.SRV && d.Port != 0:
		v.add(path+".port", "the SRV records give the ports: remove this setting, or remove srv")
	case d.SRV:
	case d.Port == 0:
		v.add(path+".port", "required: the port on which the nodes listen, or srv = true if SRV records give it")
	default:
		checkRange(v, path+".port", d.Port, 1, 65535)
	}
	if d.Interval != 0 {
		checkRange(v, path+".interval", d.Interval, time.Second, time.Hour)
	}
}

// hasLabels returns whether name consists of valid DNS labels.
func hasLabels(name string) bool {
	for label := range strings.SplitSeq(strings.TrimSuffix(name, "."), ".") {
		if label == "" || len(label) > 63 {
			return false
		}
	}
	return true
}

func (v *validator) register(blocks []Register) {
	for _, r := range blocks {
		path := "register." + r.Kind
		if r.Kind != "zookeeper" {
			v.add(path, "unknown kind %q: only \"zookeeper\" is supported", r.Kind)
			continue
		}
		v.zookeeper(path, r)
	}
}

// zookeeper checks the settings that discovery and register share.
func (v *validator) zookeeper(path string, r Register) {
	if len(r.Servers) == 0 {
		v.add(path+".servers", "required: the host:port addresses of ZooKeeper's servers")
	}
	for _, server := range r.Servers {
		if _, chroot, has := strings.Cut(server, "/"); has && !strings.Contains(server, "://") {
			v.add(path+".servers", "%q is not host:port: write /%s at the beginning of path", server, chroot)
		} else {
			v.dialAddrs(path+".servers", []string{server})
		}
	}
	if v.required(path+".path", r.Path) {
		if err := syntax.CheckZNode(r.Path); err != nil {
			v.add(path+".path", "%v", err)
		}
	}
	given := r.Password != "" || r.PasswordFile != ""
	switch {
	case r.User == "" && given:
		v.add(path+".user", "required beside a password")
	case r.User != "" && !given:
		v.add(path+".password", "required beside user, here or as %s.password_file", path)
	case r.Password != "" && r.PasswordFile != "":
		v.add(path+".password_file", "%s.password is set too: set only one of them", path)
	}
	if strings.Contains(r.User, ":") {
		v.add(path+".user", "%q: a colon ends a user's name in ZooKeeper", r.User)
	}
	if r.SessionTimeout != 0 {
		checkRange(v, path+".session_timeout", r.SessionTimeout, time.Second, 5*time.Minute)
	}
	v.tls(path+".tls", r.TLS, false)
}
