import Glibc

/// Receives signals to this process on a thread, because a signal handler may do almost nothing.
public enum Signals {
  private static let receivers = Locked<[Int32: @Sendable (Int32) -> Void]>([:])

  /// Calls `body` for each of these signals from now on. Replaces an earlier receiver.
  ///
  /// - Parameter evenIfIgnored: if false, a signal stays ignored if it was ignored when the program
  ///   started, as under nohup and in background jobs of a shell.
  public static func receive(
    _ numbers: [Int32], evenIfIgnored: Bool, _ body: @escaping @Sendable (Int32) -> Void
  ) {
    _ = thread
    for number in numbers where evenIfIgnored || !isIgnored(number) {
      receivers.withLock { $0[number] = body }
      var action = sigaction()
      action.sa_flags = SA_RESTART
      action.__sigaction_handler.sa_handler = { number in
        // Only calls write(2), because a handler may interrupt any other code at any point.
        var byte = UInt8(truncatingIfNeeded: number)
        let before = errno
        _ = write(signalPipe, &byte, 1)
        errno = before
      }
      sigaction(number, &action, nil)
    }
  }

  private static func isIgnored(_ number: Int32) -> Bool {
    var action = sigaction()
    sigaction(number, nil, &action)
    let handler = unsafeBitCast(action.__sigaction_handler.sa_handler, to: Int.self)
    return handler == unsafeBitCast(SIG_IGN, to: Int.self)
  }

  /// Starts the thread, once for the process.
  private static let thread: Void = {
    var ends: [Int32] = [-1, -1]
    precondition(pipe(&ends) == 0, "no pipe for signals: error \(errno)")
    for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
    // The handler must not block when the pipe is full.
    _ = fcntl(ends[1], F_SETFL, O_NONBLOCK)
    signalPipe = ends[1]
    let readEnd = ends[0]
    let failure = startDetachedThread { forward(from: readEnd) }
    precondition(failure == 0, "no thread for signals: error \(failure)")
  }()

  private static func forward(from readEnd: Int32) {
    while true {
      var number: UInt8 = 0
      guard read(readEnd, &number, 1) == 1 else {
        if errno == EINTR { continue }
        return
      }
      receivers.withLock { $0[Int32(number)] }?(Int32(number))
    }
  }
}

/// The write end of the pipe for signals. It is set once, before the handlers that read it exist.
/// It is a global variable, so that reading it in a handler runs no initializer.
nonisolated(unsafe) private var signalPipe: Int32 = -1
