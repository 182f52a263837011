/// Memory for the passes of one network, kept between calls.
///
/// Calls with the same image size and no larger batch allocate nothing. A workspace serves one call
/// at a time, so it is not Sendable.
package final class PassWorkspace {
  /// Belongs to the architecture.
  var memory: AnyObject?

  package init() {}
}
