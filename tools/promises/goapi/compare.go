package main

import (
	"go/types"
	"maps"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
)

// compare returns the differences between the released and the current packages that break importers.
// strict has the released names that the packages for applications expose; see isAllowed.
func compare(released, current map[string]*types.Package, strict map[*types.Package]map[string]bool) (broken []string) {
	for _, path := range slices.Sorted(maps.Keys(released)) {
		if current[path] == nil {
			broken = append(broken, path+": the package is gone")
			continue
		}
		for _, c := range apidiff.Changes(released[path], current[path]).Changes {
			if !c.Compatible && !isAllowed(released[path], current[path], c.Message, strict[released[path]]) {
				broken = append(broken, path+": "+c.Message)
			}
		}
	}
	return broken
}

// isAllowed reports whether message, which describes an incompatible change of a package, is about one of two exceptions:
//
//   - An interface that only this module implements has gained a method. Applications implement those among the strict
//     names, such as vfs.FS, except the interfaces of generated gRPC code.
//   - A constant has a new value, as that of the newest format does. A strict constant keeps its value, since programs
//     in other languages and scripts spell it out.
func isAllowed(released, current *types.Package, message string, strict map[string]bool) bool {
	object, change, _ := strings.Cut(message, ": ")
	if strings.HasPrefix(change, "value changed") {
		return !strict[object]
	}
	if !strings.HasPrefix(change, "added") { // the only incompatible addition is a method of an interface
		return false
	}
	// The message names the interface that declares the method, which may be embedded from another package.
	method := object[strings.LastIndex(object, ".")+1:]
	for name := range strict {
		hasGained := hasInterfaceMethod(current, name, method) && !hasInterfaceMethod(released, name, method)
		if hasGained && !isGeneratedService(released, name) {
			return false
		}
	}
	return true
}

// hasInterfaceMethod reports whether name is an interface of p with that method.
func hasInterfaceMethod(p *types.Package, name, method string) bool {
	declared := p.Scope().Lookup(name)
	if declared == nil || !types.IsInterface(declared.Type()) {
		return false
	}
	found, _, _ := types.LookupFieldOrMethod(declared.Type(), false, p, method)
	return found != nil
}

// isGeneratedService reports whether name is the client or the server of a gRPC service. Each new RPC adds a method to both.
func isGeneratedService(p *types.Package, name string) bool {
	service, isClient := strings.CutSuffix(name, "Client")
	if !isClient {
		service = strings.TrimSuffix(name, "Server")
	}
	return strings.Contains(p.Path(), "/pkg/api/") && p.Scope().Lookup(service+"_ServiceDesc") != nil
}
