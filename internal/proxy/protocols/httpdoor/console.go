package httpdoor

import (
	"net/http"
	"strings"
)

// serveConsole responds if the request is for a file of the console, or leads a browser there. Only the guard for hosts
// applies: the files show nothing of the log, a link from anywhere must open them, and the login form is among them.
// The connection stays unknown (X36), and a request that is refused here meets the guards next.
func (d *Door) serveConsole(w http.ResponseWriter, r *http.Request) (isServed bool) {
	name, isBelow := strings.CutPrefix(r.URL.Path, "/ui/")
	isConsolePath := isBelow || name == "/" || name == "/ui"
	if !d.cfg.HasConsole || !isConsolePath {
		return false
	}
	x := d.newExchange(w, r)
	switch file := d.console()[name]; {
	case !x.isPlainGet() || d.guards.checkHost(x) != nil:
		return false
	case file != nil:
		file.ServeHTTP(w, r)
	case r.URL.Path == "/ui", r.URL.Path == "/" && x.isAccepted("text/html"):
		w.Header().Set("Location", "ui/") // relative, for a reverse proxy that adds a prefix
		w.WriteHeader(http.StatusFound)
	default:
		return false
	}
	return true
}
