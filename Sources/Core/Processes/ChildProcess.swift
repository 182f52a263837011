import Base
import CSystem
import Glibc

/// A program that this process has started without a shell.
package struct ChildProcess: Sendable {
  /// The error of a program that could not be started.
  package struct Failure: Error, CustomStringConvertible {
    package let program: String
    /// The `errno` value of the failed start.
    package let code: Int32

    package var description: String {
      "cannot start \(program): \(String(cString: strerror(code)))"
    }
  }

  /// How a process has ended: with an exit status, or by a signal.
  package enum End: Equatable, Sendable, CustomStringConvertible {
    case exited(Int32)
    case signalled(Int32)

    package var description: String {
      switch self {
      case .exited(let status): "it exited with \(status)"
      case .signalled(let number): "signal \(number) ended it"
      }
    }
  }

  package let pid: pid_t

  // Defined in spawn.h since glibc 2.26, but not imported by Swift.
  private static let setSession: Int32 = 0x80

  /// The folder of the running executable, in which the other programs of SFMedIR are expected too.
  package static var programFolder: String {
    var buffer = [CChar](repeating: 0, count: 4096)
    let length = max(0, readlink("/proc/self/exe", &buffer, buffer.count))
    return String(decoding: buffer[..<length].map(UInt8.init(bitPattern:)), as: UTF8.self)
      .parentFolder
  }

  /// Starts a program, and appends its standard output and standard error to the file `log`.
  ///
  /// - Parameter ownSession: if true, neither Ctrl-C nor closing the terminal ends the program.
  package init(_ program: String, _ arguments: [String], log: String, ownSession: Bool)
    throws(Failure)
  {
    try self.init(program, arguments, environ, ownSession: ownSession) {
      posix_spawn_file_actions_addopen(&$0, 0, "/dev/null", O_RDONLY, 0)
      posix_spawn_file_actions_addopen(&$0, 1, log, O_WRONLY | O_CREAT | O_APPEND, 0o644)
      posix_spawn_file_actions_adddup2(&$0, 1, 2)
    }
  }

  /// Starts a program that puts itself into a sandbox, such as `sfmedir-reader`. Returns the
  /// process, and a socket that is connected to its standard input and output. The kernel kills the
  /// process when the calling thread ends.
  package static func confined(_ program: String) throws(Failure) -> (ChildProcess, socket: Int32) {
    var ends: [Int32] = [0, 0]
    guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
    else { throw Failure(program: program, code: errno) }
    // The daemon's environment may name its credentials.
    let libraries = getenv("LD_LIBRARY_PATH").map { ["LD_LIBRARY_PATH=\(String(cString: $0))"] }
    let environment = (["OPENBLAS_NUM_THREADS=1"] + (libraries ?? [])).map { strdup($0) } + [nil]
    defer {
      close(ends[1])
      for text in environment { free(text) }
    }
    do {
      let child = try ChildProcess(program, [], environment, ownSession: false) {
        posix_spawn_file_actions_adddup2(&$0, ends[1], 0)
        posix_spawn_file_actions_adddup2(&$0, ends[1], 1)
        // Decoders print what they find in damaged files, which must not reach the daemon's log.
        posix_spawn_file_actions_addopen(&$0, 2, "/dev/null", O_WRONLY, 0)
      }
      return (child, ends[0])
    } catch {
      close(ends[0])
      throw error
    }
  }

  init(
    _ program: String, _ arguments: [String],
    _ environment: UnsafePointer<UnsafeMutablePointer<CChar>?>, ownSession: Bool,
    streams: (inout posix_spawn_file_actions_t) -> Void
  ) throws(Failure) {
    var actions = posix_spawn_file_actions_t()
    var attributes = posix_spawnattr_t()
    posix_spawn_file_actions_init(&actions)
    posix_spawnattr_init(&attributes)
    let words = ([program] + arguments).map { strdup($0) } + [nil]
    defer {
      posix_spawn_file_actions_destroy(&actions)
      posix_spawnattr_destroy(&attributes)
      for word in words { free(word) }
    }
    streams(&actions)
    // This process may have inherited files from a shell. A daemon would hold their locks.
    let closing = sfm_spawn_close_from(&actions, 3)
    guard closing == 0 else { throw Failure(program: program, code: closing) }
    // This process blocks some signals and ignores SIGPIPE: reset that for the new program.
    var signals = sigset_t()
    posix_spawnattr_setsigmask(&attributes, &signals)
    for number in [SIGPIPE, SIGINT, SIGTERM, SIGHUP] { sigaddset(&signals, number) }
    posix_spawnattr_setsigdefault(&attributes, &signals)
    let flags = POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | (ownSession ? Self.setSession : 0)
    posix_spawnattr_setflags(&attributes, Int16(flags))
    var pid: pid_t = 0
    let code = posix_spawn(&pid, program, &actions, &attributes, words, environment)
    guard code == 0 else { throw Failure(program: program, code: code) }
    self.pid = pid
  }

  /// Whether the process has ended, so that ``wait()`` would return at once.
  package var hasEnded: Bool {
    var info = siginfo_t()
    return waitid(P_PID, id_t(pid), &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_signo != 0
  }

  /// Blocks until the process has ended. Afterwards another process may get its id.
  package func wait() -> End {
    assertMayBlock("waitpid")
    // If the wait fails, the status reads as the exit code 255.
    var status: Int32 = 0xFF00
    while waitpid(pid, &status, 0) < 0 && errno == EINTR {}
    // Swift does not import the macros WIFEXITED and WEXITSTATUS.
    return status & 0x7F == 0 ? .exited(status >> 8 & 0xFF) : .signalled(status & 0x7F)
  }
}
