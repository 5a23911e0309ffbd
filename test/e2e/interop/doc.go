// Package interop lets Go tests make gRPC calls with the libraries of other languages, so that a scenario is written once.
//
// Each program in the folder clients holds one connection, with its library's defaults. It reads commands from its
// standard input and writes events to its standard output, one per line:
//
//	<call> start <method> unary|stream <timeout in ms, or 0> <encoding> <name>:<value>...
//	<call> send <message>
//	<call> close
//	<call> cancel
//
//	<call> header <name>:<value>...
//	<call> message <message>
//	<call> end <code> <text> <name>:<value>...
//
// Messages, texts and values are in base64. A message to send is first compressed with zlib, or the pipe would slow a
// burst down to the pace of the server.
package interop
