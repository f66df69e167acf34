// Package gatewaycmd implements the commands that apply to all protocols: `ashlar gateway`, `ashlar address`
// for floating addresses, and `ashlar dns`.
package gatewaycmd
