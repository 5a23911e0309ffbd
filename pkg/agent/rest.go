package agent

import (
	"encoding/json"
	"net/http"

	"github.com/logd-io/logd/internal/base/atrest"
)

// withRestPage adds the page by which tests wait until packing and retention are at rest. It changes nothing in the node,
// and has the same callers as the admin page.
func (a *Agent) withRestPage(others http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("/", others)
	mux.HandleFunc("GET "+atrest.Path, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(a.replica.ObserveRest(r.Context())) // if the client has gone, there is nothing to do
	})
	return mux
}
