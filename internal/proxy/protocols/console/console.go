// Package console holds the files of the web console. They contain no data: the scripts call the public HTTP API with the
// permissions of the browser's user. DESIGN.md has the reasons, and docs/guides/console.md the manual.
package console

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"embed"
	"fmt"
	"html"
	"io/fs"
	"net/http"
	"path"
	"strconv"

	"github.com/logd-io/logd/internal/process/adminpage"
)

//go:embed assets
var assets embed.FS

// contentTypes does not depend on the machine's table, since a browser refuses a script of another type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
}

// File is one file of the console.
type File struct {
	body              []byte
	contentType, etag string
}

// Files returns the files by their paths below the console's URL. The page itself has the empty path. The scripts send
// requiredHeader with each request, unless it is empty.
func Files(requiredHeader string) map[string]*File {
	files := map[string]*File{}
	add := func(from fs.FS, name string) {
		body, _ := fs.ReadFile(from, "assets/"+name) // embedded, and a test requests each
		if name == "index.html" {
			name = ""
			body = bytes.Replace(body, []byte("{{header}}"), []byte(html.EscapeString(requiredHeader)), 1)
		}
		files[name] = &File{body, contentTypes[cmp.Or(path.Ext(name), ".html")], fmt.Sprintf(`"%.12x"`, sha256.Sum256(body))}
	}
	entries, _ := assets.ReadDir("assets")
	for _, entry := range entries {
		add(assets, entry.Name())
	}
	add(adminpage.Assets, "page.css")
	add(adminpage.Assets, "icon.svg")
	return files
}

// ServeHTTP implements http.Handler. It takes no memory for the body, since callers need no token.
func (f *File) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	adminpage.SetSecurityHeaders(h)
	h.Set("Cache-Control", "no-cache")
	h.Set("ETag", f.etag)
	if r.Header.Get("If-None-Match") == f.etag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	h.Set("Content-Type", f.contentType)
	h.Set("Content-Length", strconv.Itoa(len(f.body)))
	_, _ = w.Write(f.body) // fails only when the client has gone
}
