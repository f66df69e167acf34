// Package merge checks a model of the downward merge exhaustively. It has only tests.
// The protocol is in docs/internals/protocol/layers.md.
package merge
