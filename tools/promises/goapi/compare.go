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
			if !c.Compatible && !isNewRPC(released[path], c.Message) {
				broken = append(broken, path+": "+c.Message)
			}
		}
	}
	return broken
}

// isNewRPC reports whether message, which describes an incompatible change of p, is about a new method in the interfaces of a
// gRPC service. Only generated code implements those.
func isNewRPC(p *types.Package, message string) bool {
	object, change, _ := strings.Cut(message, ": ")
	name, _, _ := strings.Cut(object, ".")
	return strings.HasPrefix(change, "added") && isGeneratedService(p, name)
}

// isGeneratedService reports whether name is the client or the server of a gRPC service. Each new RPC adds a method to both.
func isGeneratedService(p *types.Package, name string) bool {
	service, isClient := strings.CutSuffix(name, "Client")
	if !isClient {
		service = strings.TrimSuffix(name, "Server")
	}
	return strings.Contains(p.Path(), "/pkg/api/") && p.Scope().Lookup(service+"_ServiceDesc") != nil
}
