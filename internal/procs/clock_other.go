//go:build !linux || !(amd64 || arm64)

package procs

import "errors"

// processClock does not exist on this system.
type processClock struct{ cpuClock }

func openClock() (*processClock, error) { return nil, errors.ErrUnsupported }

func (*processClock) close() {}
