package client

import (
	"strings"

	"google.golang.org/grpc/status"
)

// explainOldServer adds the remedy if a server lacks a method, unless a proxy has done so. It puts the remedy into the status,
// where the commands look before they add their own.
func explainOldServer(err error, action string) error {
	s := status.Convert(err)
	if s.Code().String() != "Unimplemented" || strings.Contains(s.Message(), "; upgrade ") {
		return err
	}
	return status.Errorf(s.Code(), "the server's version cannot %s; upgrade the nodes, then the proxies (%s)", action, s.Message())
}
