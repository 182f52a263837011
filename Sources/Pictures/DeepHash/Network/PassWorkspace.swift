/// The working memory for the forward and backward passes of one neural network, which is kept
/// between calls.
///
/// Calls with the same image size and no larger batch allocate nothing. A workspace serves one call
/// at a time, so it is not Sendable.
package final class PassWorkspace {
  /// The buffers, whose type the network's architecture chooses.
  var memory: AnyObject?

  package init() {}
}
