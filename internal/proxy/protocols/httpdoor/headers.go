package httpdoor

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/logd-io/logd/pkg/apierr"
)

// A request must not succeed without doing what one of its headers asks for. But some clients forward all headers of a
// response, as when they post a record that they have read. So a header of responses may have no effect, and is then
// named in Logd-Ignored. Any other Logd-* header without an effect is refused.

// maxIgnoredBytes limits Logd-Ignored, which has to fit into nginx's buffer beside the headers of a record.
const maxIgnoredBytes = 256

// clientHeader is the usual require_header. A client may send it to any listener.
const clientHeader = "Logd-Client"

// responseHeaders are the headers of responses that describe no record. Each maps to the parameter in which a client sends
// its value back, if there is one.
var responseHeaders = map[string]string{
	"Logd-Bookmark": "page", "Logd-Clean-Offset": "clean_offset", "Logd-Done": "done", "Logd-Next": "from", "Logd-Topic-Id": "topic_id",
	"Logd-Append-Time": "", "Logd-Attempt": "", "Logd-Cluster": "", "Logd-Deleted-Before": "", "Logd-Duplicate": "", "Logd-Ignored": "",
	"Logd-Last-Tag": "", "Logd-Lease-Ms": "", "Logd-Node": "", "Logd-Offset": "", "Logd-Omitted": "", "Logd-Order": "", "Logd-Partition": "",
	"Logd-Partitions": "", "Logd-Receipt": "", "Logd-Skipped": "", "Logd-Standby": "", "Logd-Token-Expires": "",
}

// headerUse says which headers a route reads, besides those of all routes.
type headerUse struct {
	key, record, due bool
	isAppend         bool // the route stores records, which would lack what a header gives them
}

func headerUseOf(r route) headerUse {
	path := strings.TrimSuffix(r.path, "/{key}")
	switch {
	case path == recordsPath && r.method == http.MethodPost, path == keysPath && r.method == http.MethodPut:
		return headerUse{record: true, due: true, isAppend: true}
	case path == keysPath, path == historyPath:
		return headerUse{key: true, isAppend: r.method == http.MethodDelete}
	case path == "/" && r.method == http.MethodPost:
		return headerUse{due: true, isAppend: true}
	}
	return headerUse{isAppend: path == batchesPath}
}

func (u headerUse) has(name string) bool {
	return u.key && name == keyHeader || u.record && describesRecord(name) || u.due && isDueHeader(name)
}

// checkHeaders refuses a Logd-* or ce-* header that asks for something which the route does not do. It sets Logd-Ignored.
func (x *exchange) checkHeaders(use headerUse) error {
	var ignored []string
	for name := range x.r.Header {
		isOurs := strings.HasPrefix(name, "Logd-") || isAttribute(name)
		if isOurs && !use.has(name) && !x.isUsedEverywhere(name) {
			ignored = append(ignored, name)
		}
	}
	slices.Sort(ignored)
	for _, name := range ignored {
		if why := x.whyNotIgnore(name, use); why != "" {
			return apierr.Invalid{Field: fmt.Sprintf("%.60s", name), Why: why}
		}
	}
	switch list := strings.Join(ignored, ", "); {
	case len(list) > maxIgnoredBytes:
		x.w.Header().Set("Logd-Ignored", list[:maxIgnoredBytes]+"...")
	case list != "":
		x.w.Header().Set("Logd-Ignored", list)
	}
	return nil
}

// whyNotIgnore returns the refusal of a header that the route does not read, or "" if the header can do no harm.
func (x *exchange) whyNotIgnore(name string, use headerUse) string {
	param, isOfResponses := responseHeaders[name]
	if name == keyHeader {
		param = "key"
	}
	isForwarded := x.r.Header["Logd-Offset"] != nil
	switch {
	case isDueHeader(name):
		return "only POST of records and PUT of a key take this header; other routes have a parameter or a field, such as due or delay"
	case name == "Logd-Expected-Offset":
		return "is no header: POST of records takes expected_offset in the query, and a write by key takes If-Match"
	case !isOfResponses && !describesRecord(name):
		return "logd has no such header. A record takes Logd-Key, Logd-Time, Logd-Delay, Logd-Priority, and Logd-Header-<name> for your own"
	case use.isAppend && describesRecord(name):
		return "this route would store its records without it; only POST of records and PUT of a key take this header"
	case use.isAppend && name == "Logd-Partition" && !isForwarded:
		return "does not choose a partition; add that to the topic's name, as in orders:1"
	case x.params.takes(param) && !x.params.Has(param):
		return fmt.Sprintf("belongs in the query, as the parameter %s", param)
	}
	return ""
}

func (x *exchange) isUsedEverywhere(name string) bool {
	for _, p := range passedHeaders {
		if p.header == name {
			return true
		}
	}
	return name == clientHeader || strings.EqualFold(name, x.api.cfg.RequireHeader)
}
