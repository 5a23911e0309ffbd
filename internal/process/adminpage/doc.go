// Package adminpage is the page for people on the admin servers of logd and logproxy, with the
// streams that feed it. It shows the state of the process, the cluster, recent events, and the
// end of the log.
//
//	GET /            the page, which is complete without JavaScript
//	GET /assets/...  its style, script and icon, embedded
//	GET /api/events  server-sent events: the status once a second, and new events
//	GET /api/tail    server-sent events: the newest records, if the program offers them
//
// Invariants: the page changes nothing. Its memory does not grow with the number of viewers.
// Everything that comes from a cluster or a record reaches the browser as text.
//
// The admin server checks access to the page. The programs provide the content as a View.
package adminpage
