package lookup

import "net"

// IsLoopback reports whether host is a loopback IP address or exactly "localhost". It looks
// nothing up: other names may resolve differently later. host has no port and no brackets.
func IsLoopback(host string) bool {
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// IsUnspecified reports whether host stands for all addresses of a machine: it is empty, 0.0.0.0 or ::.
// host has no port and no brackets.
func IsUnspecified(host string) bool {
	return host == "" || net.ParseIP(host).IsUnspecified()
}
