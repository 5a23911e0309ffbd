package httpdoor

import (
	"bytes"
	"context"
	_ "embed" // the description
	"fmt"
	"net/http"
	"text/tabwriter"
)

//go:embed openapi.json
var openAPI []byte

// isForIndex returns whether the request asks for the list of routes, which shows nothing of the log.
func (x *exchange) isForIndex() bool { return x.r.URL.Path == "/" && x.isPlainGet() }

func (x *exchange) isPlainGet() bool {
	return x.r.ContentLength == 0 && (x.r.Method == http.MethodGet || x.r.Method == http.MethodHead)
}

// infoHandler describes the proxy and its routes.
type infoHandler struct{}

func (infoHandler) root(ctx context.Context, x *exchange) error {
	if !x.isForIndex() {
		return bookHandler{}.consume(ctx, x)
	}
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, r := range routes() {
		fmt.Fprintf(table, "%s\t%s\t%s\n", r.method, r.path, r.summary)
	}
	_ = table.Flush() // writing to a buffer cannot fail
	return x.send("text/plain; charset=utf-8", text.Bytes())
}

func (infoHandler) openAPI(_ context.Context, x *exchange) error {
	return x.send("application/json", openAPI)
}
