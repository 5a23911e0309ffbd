// Package discoverytest is the suite that every discovery.Source must pass.
//
// It checks what the proxy's package control relies on: that sources send complete sets of nodes in order, and stop
// when they are asked to. Only tests use it; no program links it.
package discoverytest
