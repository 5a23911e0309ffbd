// Package dial connects to hosts by name, however slow the name servers are.
//
// Each dial starts a new lookup of the name in the background. If the response is late or there is
// none, the dial uses the addresses that Names remembers, so that a silent name server delays it
// by only a twentieth of a second. A dial waits for the lookup only if it knows no address at
// all. A lookup continues after the dial that started it has ended, and the next dial uses its
// result.
package dial
