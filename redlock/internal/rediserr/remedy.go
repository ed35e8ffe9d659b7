package rediserr

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io/fs"
	"net"
	"os"
	"regexp"
	"strings"
	"syscall"

	"github.com/quorumlock/quorumlock/internal/redisreply"
)

// remedies maps prefixes of error replies to suggested fixes. The first match wins.
var remedies = []struct{ prefix, remedy string }{
	{"NOAUTH", "configure the node's password, as in redis://user:password@host:port or Options.Password; the commands read such URLs from REDLOCK_NODES"},
	{"WRONGPASS", "correct the client's username or password; ACL LIST shows the node's users"},
	{"ERR invalid password", "correct the client's password"},
	{"ERR AUTH <password> called without any password", "remove the client's password, or set one on the node with CONFIG SET requirepass"},
	{"ERR DB index is out of range", "use an existing database; CONFIG GET databases shows how many there are"},
	{"ERR invalid DB index", "use an existing database; CONFIG GET databases shows how many there are"},
	{"ERR SELECT is not allowed in cluster mode", "use database 0"},
	{"ERR Client names cannot contain", "use a ClientName without spaces"},
	{"ERR max number of clients", "raise the limit with CONFIG SET maxclients, or close unused connections (see CLIENT LIST); " +
		"each Locker keeps its connections until Close, so share one"},
	{"DENIED", "set a password on the node or, on a trusted network only, run CONFIG SET protected-mode no"},
	{"BUSY", BusyPasses},
	{"LOADING", "wait until the node has loaded its data"},
	{"MASTERDOWN", "replace this replica with an independent master" + SeeMoving},
	{"CLUSTERDOWN Hash slot not served", "assign all slots to the node: redis-cli --cluster fix HOST:PORT"},
	{"MISCONF Errors writing to the AOF", "free disk space on the node; writes resume automatically"},
	{"MISCONF", "check the node's log and disk space; writes resume after a successful BGSAVE"},
	{"OOM", "raise the limit with CONFIG SET maxmemory, or delete keys"},
	{"NOREPLICAS", "restore the node's replicas; if it never fails over, run CONFIG SET min-replicas-to-write 0"},
	{"MOVED", "give the whole cluster, with a redis+cluster:// URL, FromShards or FromClient; if you do, retry once the slot has moved"},
	{"ASK ", slotMoving},
	{"TRYAGAIN", slotMoving},
	{"ERR This instance has Lua scripting support disabled", "start Garnet with --lua --lua-transaction-mode"},
	{"ERR bad lua script", "on Alibaba Cloud, set the instance's parameter script_check_enable to 0"},
}

const slotMoving = "wait until the slot has moved; if the move was interrupted, delete the marker key on the old master, " +
	"and then run redis-cli --cluster fix"

// managedRemedies replaces the remedies that need CONFIG or access to the server's machine.
var managedRemedies = []struct{ prefix, remedy string }{
	{"OOM", "give the node more memory, or delete keys"},
	{"MISCONF", "check the node's persistence and disk space, or ask its provider to"},
	{"NOREPLICAS", "restore the node's replicas; if it never fails over, set min-replicas-to-write to 0"},
}

// ManagedRemedy returns a suggested fix for an error reply, or "", for a server that the user may be
// unable to reconfigure. For OOM, MISCONF and NOREPLICAS, it names no command, unlike [Remedy].
func ManagedRemedy(reply Error) string {
	for _, r := range managedRemedies {
		if strings.HasPrefix(redisreply.Reason(reply.Error()), r.prefix) {
			return r.remedy
		}
	}
	return Remedy(reply)
}

// BusyPasses is the suggested fix for a BUSY reply.
const BusyPasses = "wait for the script to finish, or stop it with SCRIPT KILL or FUNCTION KILL"

// A SentinelMasterError wraps an error from the master of a Sentinel group, as opposed to a
// sentinel. Remedy tells them apart, because their passwords are configured separately.
type SentinelMasterError struct{ Err error }

func (e SentinelMasterError) Error() string { return e.Err.Error() }
func (e SentinelMasterError) Unwrap() error { return e.Err }

// deniedCommand extracts the denied command from a NOPERM reply of any server version.
var deniedCommand = regexp.MustCompile(`^NOPERM .* to run the '([^']+)' command`)

// Remedy returns a suggested fix for an error reply, network error or TLS
// error. It returns "" for an unknown cause, because a guess could mislead.
func Remedy(err error) string {
	var reply errorReply
	if errors.As(err, &reply) {
		text := redisreply.Reason(reply.Error())
		if strings.HasPrefix(text, "NOAUTH") && errors.As(err, new(SentinelMasterError)) {
			return "configure the master's password, in the client's Password or a Sentinel URL's option password"
		}
		for _, r := range remedies {
			if strings.HasPrefix(text, r.prefix) {
				return r.remedy
			}
		}
		if command := deniedCommand.FindStringSubmatch(text); command != nil {
			return Permit(command[1])
		}
		return ""
	}
	const useClientCertificate = "set TLSConfig.Certificates (-cert and -key in the commands) to a client certificate that the node accepts"
	var (
		invalid x509.CertificateInvalidError
		remote  *net.OpError
		dns     *net.DNSError
		slow    net.Error
		alert   redisreply.TLSFailure // set only if the node is known to have sent it
	)
	if errors.As(err, &remote) && remote.Op == "remote error" {
		alert = redisreply.ClassifyTLS(remote.Err)
	}
	switch kind := redisreply.ClassifyTLS(err); {
	case kind == redisreply.UnknownAuthority:
		return "add the CA that signed the node's certificate to TLSConfig.RootCAs (-cacert in the commands)"
	case kind == redisreply.WrongHost:
		return "use a host name listed in the node's certificate, or set TLSConfig.ServerName to one in Go code; " +
			"the URL option skip_verify=true turns off all verification"
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "renew the node's certificate, or correct this machine's clock"
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, ErrNoTLS):
		return "check that the node is responsive, and whether this port uses TLS (rediss://) or not (redis://)"
	case alert == redisreply.ClientRejected, alert == redisreply.ClientUnobtainable:
		return useClientCertificate
	case alert == redisreply.HandshakeFailure:
		return "if the node requires a client certificate, " + useClientCertificate
	case errors.As(err, &dns) && dns.IsNotFound:
		return "check the host name and that the node is running; a stopped container or pod has no DNS record"
	case errors.As(err, &dns) && dns.IsTimeout:
		return "check that the DNS server is reachable"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "check that the node is running and listens on this port"
	case errors.Is(err, fs.ErrNotExist):
		return "check that the node is running and that the path matches its unixsocket setting"
	case errors.Is(err, fs.ErrPermission) && errors.As(err, &remote) && remote.Net == "unix":
		return "give this process access to the socket with the node's unixsocketperm setting"
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.ENETUNREACH), errors.Is(err, os.ErrDeadlineExceeded), errors.As(err, &slow) && slow.Timeout():
		return "check that the node is running and reachable from this machine"
	}
	return ""
}

// Permit returns the ACL SETUSER command that allows the given commands.
func Permit(commands ...string) string {
	return "ACL SETUSER … +" + strings.Join(commands, " +")
}

// Restore returns the suggested fix for commands that a node does not recognize
// because they were renamed or a proxy blocks them.
func Restore(commands ...string) string {
	return "to enable " + commandNames(commands) + ", remove rename-command from the node's configuration and restart it, or bypass the proxy"
}

// Unblock returns the suggested fix for commands that a managed server does not recognize: have the
// block lifted, or use another server.
func Unblock(commands ...string) string {
	return "the server or its provider blocks " + commandNames(commands) + "; lift that if you can, or use another server" + SeeMoving
}

// commandNames turns commands in ACL notation into a list such as "GET, CLIENT ID".
func commandNames(commands []string) string {
	return strings.ToUpper(strings.ReplaceAll(strings.Join(commands, ", "), "|", " "))
}

// OrBestEffort is a suffix that offers Config.BestEffort as an alternative. It follows advice to set
// Config.AllowUnidentified, or to change a server so that it may vote.
const OrBestEffort = "; or, if a rare second holder does no harm, set Config.BestEffort (-best-effort) instead"

// SeeMoving is a suffix that links to the manual. It follows advice to use a new server, because
// clients that are split between two servers do not exclude each other.
const SeeMoving = " (to move safely, see https://github.com/quorumlock/quorumlock/blob/main/docs/operations.md#moving-to-a-new-server)"
