package httpdoor

import (
	"bytes"
	"context"
	"crypto/sha256"
	_ "embed" // the page and the description
	"encoding/base64"
	"fmt"
	"html"
	"net/http"
	"strings"
	"text/tabwriter"
)

var (
	//go:embed index.html
	page string
	//go:embed openapi.json
	openAPI []byte
)

// isForIndex returns whether the request asks for the list of routes, which shows nothing of the log.
func (x *exchange) isForIndex() bool {
	return x.r.URL.Path == "/" && x.r.ContentLength == 0 && (x.r.Method == http.MethodGet || x.r.Method == http.MethodHead)
}

func (x *exchange) getRoot(ctx context.Context) error {
	switch {
	case !x.isForIndex():
		return x.bookConsume(ctx)
	case x.isAccepted("text/html"):
		return x.showPage()
	}
	var text bytes.Buffer
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, r := range routes() {
		fmt.Fprintf(table, "%s\t%s\t%s\n", r.method, r.path, r.summary)
	}
	_ = table.Flush() // writing to a buffer cannot fail
	return x.send("text/plain; charset=utf-8", text.Bytes())
}

func (x *exchange) showPage() error {
	var rows strings.Builder
	for _, r := range routes() {
		fmt.Fprintf(&rows, "<tr><td><code>%s</code><td><code>%s</code><td>%s\n", r.method, strings.ReplaceAll(r.path, "/", "<wbr>/"), html.EscapeString(r.summary))
	}
	x.w.Header().Set("Content-Security-Policy", fmt.Sprintf(
		"default-src 'none'; script-src %s; style-src %s; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
		hashOfElement("script"), hashOfElement("style")))
	filled := strings.NewReplacer("{{routes}}", rows.String(), "{{header}}", html.EscapeString(x.door.cfg.RequireHeader)).Replace(page)
	return x.send("text/html; charset=utf-8", []byte(filled))
}

// hashOfElement returns the Content-Security-Policy hash source that allows the page's inline element of that name.
func hashOfElement(name string) string {
	_, text, _ := strings.Cut(page, "<"+name+">")
	text, _, _ = strings.Cut(text, "</"+name+">")
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func (x *exchange) getOpenAPI(context.Context) error { return x.send("application/json", openAPI) }
