// Package console is the cluster in a browser, at every node (docs/operations/console.md).
//
// It has no idea of its own of a cluster. What is wrong comes from package health, what is going
// on from package activity, and the rest from commands of the command line, which the program
// hands in as Commands: a page renders their tables (package table), and a form has their flags.
// pages.go says which page has which. A Task is a shorter form that runs several commands, and the
// file browser shows the files that commands list.
//
// Pages are whole HTML, charts included, and all text goes through html/template. The one script
// fetches the page again and changes what differs. Nothing is asked of the cluster for a page while
// nobody looks, and those who look at the same share the answers.
package console
