package quorum

import "fmt"

func Example() {
	fmt.Println(Majority(3), InPackage())
}
