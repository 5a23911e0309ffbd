// Package lookup finds the addresses of host names as the standard library does, but asks
// the next nameserver after half a second of silence rather than five. It also says whether a
// host is a loopback address, or stands for all addresses.
package lookup
