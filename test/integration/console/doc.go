// Package console tests what watches a cluster of real processes: the console, in a real
// browser, metrics and alerts.
package console
