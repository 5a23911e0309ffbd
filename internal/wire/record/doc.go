// Package record is the wire form of what clients, proxies and nodes exchange: records,
// batches, the requests and responses that carry them, the names of metadata, and the hash of
// a request id.
//
// A proxy or a node takes the record out of a client's request and checks it:
//
//	rec, err := record.OfRequest(request)
//	if err == nil {
//		err = record.Check(rec)
//	}
//
// A node does both steps and encodes the record as the log stores it, with Store or, for a
// proxy's batch, with StoreBatch. Batches travel as they are stored:
//
//	records   count times {uvarint length, log.v1.Record without offset, term and type}
//
// Records are never decoded in transit, and parsers return slices of their input. Each function that copies records
// says why.
//
// Nodes and proxies of different versions work together, so nothing here changes its
// meaning. The package does no I/O, and knows neither gRPC nor the log.
package record
