// Command mutants introduces known bugs, one at a time, and checks that tests
// detect each of them. A mutant is a patch in this directory, with a header that
// describes the bug and names the tests. The working tree is not modified.
//
//	go run ./test/mutants              # all mutants
//	go run ./test/mutants M03 M26      # mutants with these name prefixes
//	go run ./test/mutants -quick       # mutants that are detected quickly
//	go run ./test/mutants -base main   # mutants that the change since main concerns
//
// A change concerns a mutant if it edits the patch, a file that the patch edits, or
// the test that must detect it. The simulator and the model count as part of their
// tests. A change to this command concerns every mutant.
//
// Write a mutant only for a safety rule, or to show that a swarm checks an invariant.
// For other rules, an ordinary test is enough, and a patch would only need upkeep.
//
// A mutant must be detected by an independent check, such as the simulator, the
// model checker or tests on real servers. Unit tests of the rule that the
// mutant breaks do not count. The tests must pass without the mutant. With it,
// they must fail, not merely crash.
//
// A swarm is a test that runs the simulator with many random seeds. Besides
// failing, it must report a violation of an invariant that the header names.
// Invariants have IDs such as I3, which verdict.go defines. E1 is the invariant
// of the idempotency layers: an operation takes effect at most once. The seed
// count in the report is the number of seeds needed to detect the mutant.
//
// # Writing a mutant
//
// A mutant is a header followed by a unified diff. The runner ignores line numbers
// and locates each hunk by its text, which must occur exactly once in the file. Use
// as little context as possible, so that nearby edits do not break the patch.
//
//  1. Copy the header of a similar patch and edit it. readMutant in mutant.go
//     documents the fields.
//  2. Introduce the bug, append the output of "git diff -U0 FILE | tail -n +3" to
//     the patch, and revert the file.
//  3. If a hunk only adds lines, or the lines it removes are not unique, add
//     adjacent lines as context until it is unique. Prefer code to comments.
//  4. Run "go test ./test/mutants" to check that every patch applies, then
//     "make mutants MUTANTS=NAME" to check that the bug is detected.
//
// When you change a line that a patch contains, update the patch in the same commit.
package main
