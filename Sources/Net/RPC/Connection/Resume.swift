extension EventLoop {
  /// Resumes a waiting task, which must then call ``Handover/take()``. Loop thread only.
  ///
  /// It is not part of Transport, because a generic function is specialised only in its own module.
  func resume<Value: Sendable>(
    _ waiting: UnsafeContinuation<Value, Never>, returning value: Value
  ) {
    handover.give()
    waiting.resume(returning: value)
  }
}
