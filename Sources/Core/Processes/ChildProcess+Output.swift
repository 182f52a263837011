import Base
import Glibc

extension ChildProcess {
  /// The reason why ``output(of:maximumBytes:timeout:)`` has no output to return.
  package enum OutputError: Error, CustomStringConvertible {
    case notStarted(Failure)
    case tooLate(Duration)
    case tooLong(maximumBytes: Int)
    case failed(End)

    package var description: String {
      switch self {
      case .notStarted(let failure): "\(failure)"
      case .tooLate(let timeout): "it did not end within \(timeout)"
      case .tooLong(let maximum): "it printed more than \(maximum) bytes"
      case .failed(let end): "\(end)"
      }
    }
  }

  /// Runs a program that prints a secret, and returns its standard output. `words` has the program
  /// and its arguments. Blocks.
  ///
  /// The result is the only copy of the secret, and the caller must zero it. The standard error is
  /// discarded, because it may contain the secret too.
  package static func output(of words: [String], maximumBytes: Int, timeout: Duration)
    throws(OutputError) -> [UInt8]
  {
    // Not a socket, because programs cannot open one as /dev/stdout.
    var ends: [Int32] = [0, 0]
    guard pipe(&ends) == 0 else { throw .notStarted(Failure(program: words[0], code: errno)) }
    defer { for end in ends { close(end) } }
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    let child: ChildProcess
    do {
      child = try ChildProcess(words[0], Array(words.dropFirst()), environ, ownSession: true) {
        posix_spawn_file_actions_adddup2(&$0, ends[1], 1)
        posix_spawn_file_actions_addopen(&$0, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&$0, 2, "/dev/null", O_WRONLY, 0)
      }
    } catch { throw .notStarted(error) }
    var bytes = [UInt8](repeating: 0, count: maximumBytes + 1)
    var count = 0
    defer { zero(&bytes) }
    let deadline = ContinuousClock.now + timeout
    var hasEnded = false
    while count <= maximumBytes, ContinuousClock.now < deadline || hasEnded {
      // Read once more after the end, because the last bytes may come between both checks.
      hasEnded = child.hasEnded
      var request = pollfd(fd: ends[0], events: Int16(POLLIN), revents: 0)
      let ready = poll(&request, 1, hasEnded ? 0 : 10)
      if ready == 0, hasEnded { break }
      guard ready > 0 else { continue }
      count += bytes.withUnsafeMutableBytes {
        max(0, read(ends[0], $0.baseAddress! + count, $0.count - count))
      }
    }
    // A script may have started other programs.
    kill(-child.pid, SIGKILL)
    let end = child.wait()
    guard count <= maximumBytes else { throw .tooLong(maximumBytes: maximumBytes) }
    guard hasEnded else { throw .tooLate(timeout) }
    guard end == .exited(0) else { throw .failed(end) }
    return Array(bytes[..<count])
  }
}
