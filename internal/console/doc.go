// Package console is what a node serves at its HTTP port.
package console
