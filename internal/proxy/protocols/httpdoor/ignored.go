package httpdoor

import (
	"slices"
	"strings"
)

// maxIgnoredBytes limits Logd-Ignored, which has to fit into nginx's buffer beside the headers of a record.
const maxIgnoredBytes = 256

// reportIgnored names the request's Logd-* and ce-* headers that have no effect. Refusing them would break clients that
// send them already. isUsed knows the headers of the route, and may be nil.
func (x *exchange) reportIgnored(isUsed func(name string) bool) {
	var names []string
	for name := range x.r.Header {
		if !strings.HasPrefix(name, "Logd-") && !isAttribute(name) {
			continue
		}
		isUsedHere := isUsed != nil && isUsed(name)
		if !isUsedHere && !x.isUsedEverywhere(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	switch list := strings.Join(names, ", "); {
	case list == "":
		x.w.Header().Del("Logd-Ignored")
	case len(list) > maxIgnoredBytes:
		x.w.Header().Set("Logd-Ignored", list[:maxIgnoredBytes]+"...")
	default:
		x.w.Header().Set("Logd-Ignored", list)
	}
}

func (x *exchange) isUsedEverywhere(name string) bool {
	for _, p := range passedHeaders {
		if p.header == name {
			return true
		}
	}
	return strings.EqualFold(name, x.api.cfg.RequireHeader)
}
