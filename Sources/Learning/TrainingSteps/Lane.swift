import DeepHash

/// What one thread of a training step owns: memory for its share of the batch, and its share of the
/// gradient.
package final class Lane: @unchecked Sendable {
  let gradient: FloatBuffer
  let trained = PassWorkspace()
  let attacked = PassWorkspace()
  let inferring = PassWorkspace()
  /// The scratch buffers, which grow to the size that a step needs and are then reused.
  private var buffers: [FloatBuffer] = []

  init(parameterCount: Int) {
    gradient = FloatBuffer(count: parameterCount)
  }

  /// Scratch memory for at least `count` values. Its content is undefined.
  func scratch(_ number: Int, count: Int) -> UnsafeMutablePointer<Float> {
    while buffers.count <= number { buffers.append(FloatBuffer(count: 0)) }
    if buffers[number].count < count { buffers[number] = FloatBuffer(count: count) }
    return buffers[number].pointer
  }
}
