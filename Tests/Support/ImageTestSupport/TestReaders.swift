import Base
import PictureReading
import TestSupport

/// The reader of this build.
public let readerProgram = "\(productsFolder() ?? ".")/\(ReaderPool.programName)"

extension ReaderPool {
  /// One pool for all tests that do not examine it.
  static let forTests = ReaderPool(
    program: readerProgram, workers: 2, logger: TestNetwork.quietLogger)
}

/// Pools that one test has borrowed. The start of a reader costs more than most tests.
final class BorrowedReaders: Sendable {
  /// By their number of workers.
  private static let idle = Locked<[Int: [ReaderPool]]>([:])
  private let borrowed = Locked<[(workers: Int, pool: ReaderPool)]>([])

  func borrow(workers: Int) -> ReaderPool {
    let pool =
      Self.idle.withLock { $0[workers]?.popLast() }
      ?? ReaderPool(program: readerProgram, workers: workers, logger: TestNetwork.quietLogger)
    borrowed.withLock { $0.append((workers, pool)) }
    return pool
  }

  func returnAll() {
    for (workers, pool) in borrowed.withLock({ exchange(&$0, with: []) }) {
      Self.idle.withLock { $0[workers, default: []].append(pool) }
    }
  }
}
