// Package report defines the reports that a cluster gives its administrators: its status, the use of
// its space, the explanation of its placement, and the extent of a loss.
//
// The methods of [github.com/ashlarfs/ashlar/admin.Conn] return these types. Their JSON encodings are
// the output of the corresponding commands with -json.
package report
