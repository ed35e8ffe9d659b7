package services

import (
	"bufio"
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/quorumlock/quorumlock/internal/harness/redisproc"
	"github.com/quorumlock/quorumlock/redlock"
)

// A service is an endpoint that imitates a profile in front of real servers.
type service struct {
	profile
	listener net.Listener
	runID    string       // replaces fixedRunID in INFO
	scripts  sync.Map     // sources by cachedScript
	joins    atomic.Int64 // finished requests to join a queue of Config.Fair
	batched  atomic.Bool  // a script has had the keys of several locks
	stale    sync.Map     // by client connection, the error reply to its commands with keys

	lostSet  atomic.Pointer[string]            // if set, the error that replaces the reply to each SET that has run
	nextInfo atomic.Pointer[map[string]string] // if set, replaces the profile's info

	mu     sync.Mutex // guards the fields below
	shards []*redisproc.TestServer
	conns  []net.Conn // of clients
}

// A cachedScript identifies a script on one shard.
type cachedScript struct {
	shard  int
	digest string
}

// startService starts a service with the given shards, or with one new server.
func startService(t *testing.T, p profile, shards ...*redisproc.TestServer) *service {
	t.Helper()
	if shards == nil {
		shards = append(shards, startServer(t))
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	s := &service{profile: p, listener: listener, runID: digest(listener.Addr().String()), shards: shards}
	var work sync.WaitGroup
	work.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			work.Go(func() { s.serve(conn) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		s.mu.Lock()
		s.shards = nil
		s.mu.Unlock()
		s.disconnect()
		work.Wait()
	})
	return s
}

func (s *service) addr() string { return s.listener.Addr().String() }

func (s *service) nodes() []redlock.Node {
	return []redlock.Node{redlock.Redis(&redis.Options{Addr: s.addr(), DialTimeout: patience})}
}

func (s *service) shard(i int) *redisproc.TestServer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.shards[i]
}

// replace puts next in the place of a shard, and closes all connections.
func (s *service) replace(i int, next *redisproc.TestServer) {
	s.mu.Lock()
	s.shards[i] = next
	s.mu.Unlock()
	s.disconnect()
}

func (s *service) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		conn.Close()
	}
	s.conns = nil
}

// rejectOpenConnections makes text the reply to all commands with keys, except on later connections.
// AUTH lifts the rejection noAuth.
func (s *service) rejectOpenConnections(text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.conns {
		s.stale.Store(conn, text)
	}
}

// A link is a connection to a shard.
type link struct {
	net.Conn
	replies *bufio.Reader
}

// do sends a command and returns the encoded reply.
func (l link) do(args []string) (string, error) {
	request := fmt.Sprintf("*%d\r\n", len(args))
	for _, arg := range args {
		request += bulk(arg)
	}
	if _, err := io.WriteString(l, request); err != nil {
		return "", err
	}
	reply, _, err := readValue(l.replies)
	return reply, err
}

// connect returns a link to each shard for client, or nil.
func (s *service) connect(client net.Conn) (links []link) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.conns = append(s.conns, client)
	for _, shard := range s.shards {
		conn, err := net.Dial("tcp", shard.Addr())
		if err != nil {
			return nil
		}
		links = append(links, link{conn, bufio.NewReader(conn)})
	}
	return links
}

// serve answers the commands of client one at a time.
func (s *service) serve(client net.Conn) {
	links := s.connect(client)
	var subscription sync.WaitGroup
	defer subscription.Wait()
	defer client.Close()
	for _, l := range links {
		defer l.Close()
	}
	for requests := bufio.NewReader(client); links != nil; {
		_, args, err := readValue(requests)
		if err != nil {
			return
		}
		if strings.EqualFold(args[0], "auth") {
			s.stale.CompareAndDelete(client, noAuth)
		}
		if text, stale := s.stale.Load(client); stale && len(keysOf(args)) > 0 {
			fmt.Fprintf(client, "-%s\r\n", text)
			continue
		}
		reply, err := s.answer(args, links)
		if err != nil {
			return
		}
		io.WriteString(client, reply)
		if strings.EqualFold(args[0], "subscribe") && reply[0] != '-' {
			subscription.Go(func() { io.Copy(client, links[0].replies) })
			io.Copy(links[0], requests)
			return
		}
	}
}

// answer returns the service's encoded reply to a command.
func (s *service) answer(args []string, links []link) (reply string, err error) {
	command := strings.ToUpper(args[0])
	full := strings.ToUpper(strings.Join(args[:min(2, len(args))], " "))
	for _, name := range []string{full, command} {
		if text := s.blocked[name]; text != "" {
			return "-" + text + "\r\n", nil
		}
	}
	keys, shard := keysOf(args), 0
	if len(keys) > 0 {
		shard = s.shardOf(keys[0], len(links))
	}
	if slices.ContainsFunc(keys, func(key string) bool { return !strings.HasPrefix(key, keys[0]) }) {
		s.batched.Store(true)
	}
	spansSlots := slices.ContainsFunc(keys, func(key string) bool { return hashed(key) != hashed(keys[0]) })
	if spansSlots && len(links) > 1 && !s.routesByFirstKey {
		return "-" + cmp.Or(s.crossSlot, "CROSSSLOT Keys in request don't hash to the same slot (context='')") + "\r\n", nil
	}
	switch command {
	case "HELLO":
		if s.dropsHello {
			return "", errors.New("unknown command")
		}
		for _, l := range links {
			reply, err = l.do(args)
		}
		return reply, err
	case "INFO":
		reply, err = links[0].do([]string{"info"})
		return bulk(s.rewriteInfo(reply)), err
	case "CLUSTER":
		if full == "CLUSTER SLOTS" { // one virtual node has them all
			host, port, _ := net.SplitHostPort(s.addr())
			return "*1\r\n*3\r\n:0\r\n:16383\r\n*3\r\n" + bulk(host) + ":" + port + "\r\n" + bulk(s.runID), nil
		}
		info := fmt.Sprintf("cluster_known_nodes:%d\r\n", max(1, s.clusterNodes))
		if s.oneShard {
			info += "cluster_size:1\r\n"
		}
		return bulk(info), nil
	case "EVALSHA":
		source, known := s.scripts.Load(cachedScript{shard, args[1]})
		if !known {
			args[1] = digest("unknown") // the server replies NOSCRIPT, unless its ACL denies the call
			break
		}
		args[0], args[1] = "eval", source.(string)
		fallthrough
	case "EVAL":
		s.scripts.Store(cachedScript{shard, digest(args[1])}, args[1])
		if len(keys) == 0 && s.needsKeys {
			return "-ERR Lua scripts without any input keys are not supported.\r\n", nil
		}
		if args[len(args)-1] == "acquire" && !strings.HasPrefix(args[1], "-- dry run") {
			defer s.joins.Add(1)
		}
		args[1] = s.scriptLimits() + args[1]
	}
	if reply, err = links[shard].do(args); s.dropsReplicaWrites && strings.HasPrefix(reply, "-READONLY") {
		return "", errors.New("write to a replica")
	}
	if text := s.lostSet.Load(); text != nil && command == "SET" {
		return "-" + *text + "\r\n", err
	}
	return reply, err
}

// keysOf returns the keys of a script, or the first key of another command.
func keysOf(args []string) []string {
	switch strings.ToUpper(args[0]) {
	case "EVAL", "EVALSHA":
		n, _ := strconv.Atoi(args[2])
		return args[3 : 3+n]
	case "SET", "GET", "MGET", "DEL", "EXISTS", "PTTL", "PEXPIRE":
		return args[1:2]
	}
	return nil
}

// rewriteInfo returns the profile's reply to INFO, given that of the real server.
func (s *service) rewriteInfo(real string) (info string) {
	wanted := *cmp.Or(s.nextInfo.Load(), &s.info)
	for _, name := range slices.Sorted(maps.Keys(wanted)) {
		switch value := wanted[name]; value {
		case asReal:
			if value, found := infoField(real, name); found {
				info += name + ":" + value + "\r\n"
			}
		case fixedRunID:
			info += name + ":" + s.runID + "\r\n"
		default:
			info += name + ":" + value + "\r\n"
		}
	}
	return info
}

func infoField(info, name string) (value string, found bool) {
	_, rest, found := strings.Cut(info, "\n"+name+":")
	value, _, _ = strings.Cut(rest, "\r")
	return value, found
}

// scriptLimits returns Lua code that applies the profile to the script that follows. It
// sends ECHO with each PUBLISH, so that tests can count those of scripts alone.
func (p profile) scriptLimits() string {
	var blocked string
	for command, text := range p.blockedInScripts {
		blocked += fmt.Sprintf("%s = %q, ", command, text)
	}
	return fmt.Sprintf(`local redis = (function(server, blocked, declaredOnly, longestTTL)
  local function pcall(command, ...)
    local args, declared = {...}, not declaredOnly or command == 'TIME' or command == 'PUBLISH'
    for _, key in ipairs(KEYS) do declared = declared or key == args[1] end
    if blocked[command] or not declared then
      return {err = blocked[command] or 'ERR script tried accessing undeclared key'}
    end
    if longestTTL > 0 and args[3] == 'PX' and tonumber(args[4]) > longestTTL then
      args[4] = string.format('%%.0f', longestTTL)
    end
    if command == 'PUBLISH' then server.call('ECHO', '') end
    return server.pcall(command, unpack(args))
  end
  local function call(...)
    local reply = pcall(...)
    if type(reply) == 'table' and reply.err then error(reply.err, 0) end
    return reply
  end
  return {call = call, pcall = pcall}
end)(redis, {%s}, %t, %d)
`, blocked, p.declaredKeysOnly, p.longestTTL.Milliseconds())
}

// hashed returns the part of key that selects its shard.
func hashed(key string) string {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		return tag
	}
	return key
}

func (p profile) shardOf(key string, shards int) int {
	if !p.ignoresTags {
		key = hashed(key)
	}
	return int(crc32.ChecksumIEEE([]byte(key))) % shards
}

func digest(s string) string {
	sum := sha1.Sum([]byte(s))
	return hex.EncodeToString(sum[:])
}

func bulk(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }

// readValue reads one RESP value, and returns its encoding and the bulk strings in it.
func readValue(r *bufio.Reader) (encoded string, texts []string, err error) {
	if encoded, err = r.ReadString('\n'); err != nil {
		return "", nil, err
	}
	n, _ := strconv.Atoi(strings.TrimSpace(encoded[1:]))
	switch encoded[0] {
	case '$', '=':
		if n >= 0 {
			text := make([]byte, n+len("\r\n"))
			_, err = io.ReadFull(r, text)
			return encoded + string(text), []string{string(text[:n])}, err
		}
	case '%':
		n *= 2
		fallthrough
	case '*', '>':
		for range n {
			element, more, err := readValue(r)
			if err != nil {
				return "", nil, err
			}
			encoded, texts = encoded+element, append(texts, more...)
		}
	}
	return encoded, texts, nil
}
