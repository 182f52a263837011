import Base
import Glibc
import TestScheduling
import Testing

public struct ProgramOutcome: Sendable {
  public var status: Int32
  public var output: [UInt8]
  public var errors: [UInt8]
}

/// Runs a program to its end. A cancellation during the run kills it. A task that was cancelled
/// before can still run one, to clean up.
public func runProgram(
  _ path: String, _ arguments: [String], environment: [String: String] = [:]
) async throws -> ProgramOutcome {
  let wait = Wait(for: "the end of \(path) \(arguments)", limit: Wait.programLimit)
  defer { wait.end() }
  let running = Locked<pid_t?>(nil)
  return try await withTaskCancellationHandler {
    try await blocking { try runProgramBlocking(path, arguments, environment, running) }
  } onCancel: {
    running.withLock { if let process = $0 { kill(process, SIGKILL) } }
  }
}

/// The output goes to files. With a pipe, a daemon that the program starts could block the caller.
private func runProgramBlocking(
  _ path: String, _ arguments: [String], _ environment: [String: String], _ running: Locked<pid_t?>
) throws -> ProgramOutcome {
  let scratch = try TemporaryDirectory("program")
  let output = scratch.path("output")
  let errors = scratch.path("errors")
  var actions = posix_spawn_file_actions_t()
  posix_spawn_file_actions_init(&actions)
  defer { posix_spawn_file_actions_destroy(&actions) }
  posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
  posix_spawn_file_actions_addopen(&actions, 1, output, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
  posix_spawn_file_actions_addopen(&actions, 2, errors, O_WRONLY | O_CREAT | O_TRUNC, 0o600)
  var variables: [String] = []
  var next = environ
  while let entry = next.pointee {
    let variable = String(cString: entry)
    if !environment.keys.contains(where: { variable.hasPrefix($0 + "=") }) {
      variables.append(variable)
    }
    next += 1
  }
  variables += environment.map { "\($0.key)=\($0.value)" }
  // This thread may have inherited the blocked signals of Swift's pool, and programs need them.
  var attributes = posix_spawnattr_t()
  posix_spawnattr_init(&attributes)
  defer { posix_spawnattr_destroy(&attributes) }
  var noSignals = sigset_t()
  posix_spawnattr_setsigmask(&attributes, &noSignals)
  posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
  var process: pid_t = 0
  let failure = withCStrings([path] + arguments) { arguments in
    withCStrings(variables) { posix_spawn(&process, path, &actions, &attributes, arguments, $0) }
  }
  func error(_ code: Int32) -> ProgramFailure {
    ProgramFailure(description: "\(path) cannot be run: error \(code)")
  }
  guard failure == 0 else { throw error(failure) }
  running.withLock { $0 = process }
  defer { running.withLock { $0 = nil } }
  var state: Int32 = 0
  while waitpid(process, &state, 0) < 0 {
    guard errno == EINTR else { throw error(errno) }
  }
  // If the program exited, bits 8 to 15 are its status. Otherwise the low bits are the signal.
  let status = state & 0x7f == 0 ? (state >> 8) & 0xff : 128 + (state & 0x7f)
  return ProgramOutcome(
    status: status, output: try scratch.read("output"), errors: try scratch.read("errors"))
}

public struct ProgramFailure: Error, CustomStringConvertible {
  public let description: String
}

/// Runs the openssl program and returns what it printed; throws if it fails.
@discardableResult
public func runOpenSSL(_ arguments: [String]) async throws -> [UInt8] {
  let ended = try await runProgram("/usr/bin/openssl", arguments)
  guard ended.status == 0 else {
    throw ProgramFailure(
      description: "openssl \(arguments): \(String(decoding: ended.errors, as: UTF8.self))")
  }
  return ended.output
}

private func withCStrings<Result>(
  _ strings: [String], _ body: ([UnsafeMutablePointer<CChar>?]) -> Result
) -> Result {
  let copies = strings.map { strdup($0) }
  defer { for copy in copies { free(copy) } }
  return body(copies + [nil])
}

/// The folder of the build's products, which contains the programs and the tests.
public func productsFolder() -> String? {
  var buffer = [CChar](repeating: 0, count: 4096)
  let length = readlink("/proc/self/exe", &buffer, buffer.count - 1)
  let executable = String(
    decoding: buffer.prefix(max(0, length)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
  for path in [executable] + CommandLine.arguments {
    guard let slash = path.lastIndex(of: "/") else { continue }
    let folder = String(path[..<slash])
    if access(folder + "/wiregen", X_OK) == 0 { return folder }
  }
  return nil
}
