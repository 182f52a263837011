/// The speed of the machine's matrix products, as a reference for benchmarks.
public enum MatrixPeak {
  /// Measures the floating-point operations per second while threads multiply square matrices.
  /// - Parameters:
  ///   - threads: the number of threads that multiply at once.
  ///   - side: the number of rows and of columns of each matrix.
  ///   - products: the number of products on each thread.
  ///   - seconds: a function that runs its argument and returns the elapsed seconds.
  public static func operations(
    threads: Int, side: Int = 1024, products: Int, seconds: (() -> Void) -> Double
  ) -> Double {
    let buffers = (0..<3 * threads).map { _ in
      FloatBuffer([Float](repeating: 0.5, count: side * side))
    }
    let memory = buffers.map { SharedMemory($0.pointer) }
    let elapsed = seconds {
      Lanes.inParallel(threads) { thread in
        let a = memory[3 * thread]
        let b = memory[3 * thread + 1]
        let c = memory[3 * thread + 2]
        for _ in 0..<products {
          MatrixProduct.apply(
            b.pointer, to: a.pointer, output: c.pointer, rows: side, inputs: side, outputs: side)
        }
      }
    }
    withExtendedLifetime(buffers) {}
    return 2 * Double(side * side * side * products * threads) / elapsed
  }
}
