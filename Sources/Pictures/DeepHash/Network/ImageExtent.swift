/// The four sizes of a batch of images, or of a layer's outputs for them, whose values are stored
/// in the order [count][height][width][channels].
package struct ImageExtent: Equatable, Sendable {
  package let count: Int
  package let height: Int
  package let width: Int
  package let channels: Int

  package init(count: Int, height: Int, width: Int, channels: Int) {
    self.count = count
    self.height = height
    self.width = width
    self.channels = channels
  }

  package var pixels: Int { height * width }
  /// The number of pixels in the whole batch. It is the number of rows if the batch is read as a
  /// matrix with one column for each channel.
  package var rows: Int { count * pixels }
  package var elements: Int { rows * channels }

  /// The extent after a convolution without overlap. Rows and columns that do not fill a kernel are
  /// dropped.
  func divided(by stride: Int, channels: Int) -> ImageExtent {
    ImageExtent(count: count, height: height / stride, width: width / stride, channels: channels)
  }

  func with(count: Int) -> ImageExtent {
    ImageExtent(count: count, height: height, width: width, channels: channels)
  }
}
