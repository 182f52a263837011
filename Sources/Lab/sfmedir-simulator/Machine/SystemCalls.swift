// The linker sends the product's calls of these functions here (Package.swift). So its event loops,
// its TLS and its commands run unchanged. sockets.h and the manual pages describe the functions.
import Base
import CSimulation
import CSystem
import Glibc
import Simulator

private var process: SimulatedProcess {
  guard let current = scheduler.current else { preconditionFailure("no process is running") }
  return current
}

// MARK: Event loops

@_cdecl("__wrap_sfm_epoll_create")
public func createEpoll() -> Int32 { process.open(Epoll()) }

@_cdecl("__wrap_sfm_epoll_add")
public func addToEpoll(_ epoll: Int32, _ number: Int32, _ events: UInt32, _ mark: UInt64) -> Int32 {
  process[epoll, as: Epoll.self].watched.append(process[number, as: Descriptor.self])
  return modifyEpoll(epoll, number, events, mark)
}

@_cdecl("__wrap_sfm_epoll_modify")
public func modifyEpoll(_ epoll: Int32, _ number: Int32, _ events: UInt32, _ mark: UInt64) -> Int32
{
  process[number, as: Descriptor.self].watch = (process[epoll, as: Epoll.self], events, mark)
  return 0
}

@_cdecl("__wrap_sfm_epoll_remove")
public func removeFromEpoll(_ epoll: Int32, _ number: Int32) -> Int32 {
  let descriptor = process[number, as: Descriptor.self]
  descriptor.watch = nil
  process[epoll, as: Epoll.self].watched.removeAll { $0 === descriptor }
  return 0
}

@_cdecl("__wrap_sfm_epoll_wait")
public func pollEpoll(
  _ epoll: Int32, _ events: UnsafeMutablePointer<epoll_event>, _ capacity: Int32, _: Int32
) -> Int32 {
  var count: Int32 = 0
  for descriptor in process[epoll, as: Epoll.self].watched where count < capacity {
    guard case let ready = descriptor.wantedEvents, ready != 0, let mark = descriptor.watch?.mark
    else { continue }
    events[Int(count)] = epoll_event(events: ready, data: epoll_data_t(u64: mark))
    count += 1
  }
  return count
}

@_cdecl("__wrap_sfm_eventfd_create")
public func createEventFlag() -> Int32 { process.open(EventFlag()) }

@_cdecl("__wrap_sfm_eventfd_signal")
public func setEventFlag(_ number: Int32) { process[number, as: EventFlag.self].isSet = true }

@_cdecl("__wrap_sfm_eventfd_drain")
public func clearEventFlag(_ number: Int32) { process[number, as: EventFlag.self].isSet = false }

/// Replaces pthread_cond_wait(3) in the simulator: it runs one waiting blocking job of the current
/// process, because the simulation has no other thread to wait for.
@_cdecl("__wrap_pthread_cond_wait")
public func waitForThread(_: UnsafeRawPointer, _ mutex: UnsafeMutablePointer<pthread_mutex_t>)
  -> Int32
{
  pthread_mutex_unlock(mutex)
  guard process.runWaitingJob() else { fatalError("\(process.host.name): a thread waits for ever") }
  return pthread_mutex_lock(mutex)
}

// MARK: Sockets

/// Resolves the name of a simulated host, in place of `sfm_resolve`. It writes the host's number
/// and the port into the field `length` of the address, and returns 1, or 0 for an unknown name.
@_cdecl("__wrap_sfm_resolve")
public func resolveHost(
  _ text: UnsafePointer<CChar>, _ port: UInt16, _: Int32, _: Int32,
  _ address: UnsafeMutablePointer<sfm_address>, _: Int32
) -> Int32 {
  let name = String(cString: text)
  let isOwn = ["0.0.0.0", "127.0.0.1"].contains(name)
  guard let host = isOwn ? process.host : Host.all.last(where: { $0.name == name }) else {
    return 0
  }
  address.pointee.length = UInt32(host.number) << 16 | UInt32(port)
  return 1
}

@_cdecl("__wrap_sfm_listen")
public func listenAtHost(_ address: UnsafePointer<sfm_address>, _: Int32) -> Int32 {
  let port = UInt16(truncatingIfNeeded: address.pointee.length)
  guard process.host.listeners[port] == nil else { return -EADDRINUSE }
  let listener = ListeningSocket(on: process.host, port: port)
  process.host.listeners[port] = listener
  return process.open(listener)
}

@_cdecl("__wrap_sfm_local_port")
public func localPort(_ number: Int32) -> Int32 {
  Int32(process[number, as: ListeningSocket.self].port)
}

@_cdecl("__wrap_sfm_connect")
public func connectToHost(_ address: UnsafePointer<sfm_address>) -> Int32 {
  let remote = Host.all[Int(address.pointee.length >> 16) - 1]
  let port = UInt16(truncatingIfNeeded: address.pointee.length)
  return process.open(Socket.connect(from: process.host, to: remote, port: port))
}

@_cdecl("__wrap_sfm_connect_result")
public func connectResult(_ number: Int32) -> Int32 { -process[number, as: Socket.self].error }

@_cdecl("__wrap_sfm_accept")
public func acceptSocket(_ number: Int32) -> Int32 {
  let listener = process[number, as: ListeningSocket.self]
  return listener.backlog.isEmpty ? -EAGAIN : process.open(listener.backlog.removeFirst())
}

@_cdecl("__wrap_sfm_peer_name")
public func peerName(_ number: Int32, _ text: UnsafeMutablePointer<CChar>, _ capacity: Int) {
  strncpy(text, "10.0.0.\(process[number, as: Socket.self].remote.number):1", capacity - 1)
}

@_cdecl("__wrap_send")
public func sendBytes(_ number: Int32, _ bytes: UnsafeRawPointer, _ count: Int, _: Int32) -> Int {
  process[number, as: Socket.self].write(UnsafeRawBufferPointer(start: bytes, count: count))
}

@_cdecl("__wrap_recv")
public func receiveBytes(_ number: Int32, _ bytes: UnsafeMutableRawPointer, _ count: Int, _: Int32)
  -> Int
{
  process[number, as: Socket.self].read(into: .init(start: bytes, count: count))
}

@_cdecl("__wrap_sfm_shutdown_writing")
public func shutDownWriting(_ number: Int32) { process[number, as: Socket.self].shutDownWriting() }

@_cdecl("__wrap_sfm_close")
public func closeDescriptor(_ number: Int32) { process.close(number) }

// MARK: Commands

@_cdecl("__wrap_write")
public func writeOutput(_ number: Int32, _ bytes: UnsafeRawPointer, _ count: Int) -> Int {
  guard let process = scheduler.current else { return sfm_simulation_write(number, bytes, count) }
  process.output += UnsafeRawBufferPointer(start: bytes, count: count)
  return count
}

@_cdecl("__wrap_access")
public func checkAccess(_ path: UnsafePointer<CChar>, _: Int32) -> Int32 {
  errno = ENOENT
  return scheduler.current?.disk.exists(String(cString: path)) == true ? 0 : -1
}

@_cdecl("__wrap_stat")
public func examineFile(_ path: UnsafePointer<CChar>, _ status: UnsafeMutablePointer<stat>) -> Int32
{
  guard checkAccess(path, F_OK) == 0 else { return -1 }
  let content = process.disk.content(String(cString: path))
  status.pointee = stat()
  status.pointee.st_mode = content == nil ? S_IFDIR : S_IFREG
  status.pointee.st_size = content?.count ?? 0
  return 0
}

/// Replaces realpath(3) in the simulator, whose disks have no links.
@_cdecl("__wrap_realpath")
public func resolvePath(_ path: UnsafePointer<CChar>, _ buffer: UnsafeMutablePointer<CChar>?)
  -> UnsafeMutablePointer<CChar>?
{
  guard checkAccess(path, F_OK) == 0 else { return nil }
  guard let buffer else { return strdup(path) }
  return strcpy(buffer, path)
}

/// Replaces geteuid(2) in the simulator, so that simulated programs run as an ordinary user even if
/// root has started the simulation.
@_cdecl("__wrap_geteuid")
public func effectiveUser() -> uid_t { 1000 }
