package admin

import (
	"github.com/quorumlock/quorumlock/internal/redisaddr"
	"github.com/quorumlock/quorumlock/redlock"
)

// ParseNodes returns the nodes that urls name, without connecting. Those with TLS use certs.
func ParseNodes(urls []string, certs redisaddr.Certificates) ([]redlock.Node, error) {
	nodes, err := redlock.ParseNodes(urls...)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if err := n.(redisaddr.CertificateUser).UseCertificates(certs); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// Dial returns a Locker for the nodes that urls name. Those with TLS use certs.
func Dial(urls []string, certs redisaddr.Certificates, cfg redlock.Config) (*redlock.Locker, error) {
	nodes, err := ParseNodes(urls, certs)
	if err != nil {
		return nil, err
	}
	return redlock.New(nodes, cfg)
}
