package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// compare returns the differences between the released and the current packages that break importers.
func compare(released, current map[string]*types.Package) (broken []string) {
	for _, path := range slices.Sorted(maps.Keys(released)) {
		if current[path] == nil {
			broken = append(broken, path+": the package is gone")
			continue
		}
		for _, c := range apidiff.Changes(released[path], current[path]).Changes {
			if !c.Compatible && !isNewRPCMethod(released[path], c.Message) {
				broken = append(broken, path+": "+c.Message)
			}
		}
	}
	return broken
}

// isNewRPCMethod reports whether message is about a method added to an interface of generated gRPC code. Each new RPC
// of a service adds such a method. Only generated code implements those interfaces.
func isNewRPCMethod(p *types.Package, message string) bool {
	object, ok := strings.CutSuffix(message, ": added")
	name, _, method := strings.Cut(object, ".")
	if !ok || !method || !strings.Contains(p.Path(), "/pkg/api/") {
		return false
	}
	service, client := strings.CutSuffix(name, "Client")
	if !client {
		service, _ = strings.CutSuffix(name, "Server")
	}
	o := p.Scope().Lookup(name)
	return o != nil && types.IsInterface(o.Type()) && p.Scope().Lookup(service+"_ServiceDesc") != nil
}
