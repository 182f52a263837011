import PictureReading
import TestSupport

/// The reader of this build.
public let readerProgram = "\(productsFolder() ?? ".")/\(ReaderPool.programName)"

extension ReaderPool {
  /// One pool for all tests that do not examine it.
  static let forTests = ReaderPool(
    program: readerProgram, workers: 2, logger: TestNetwork.quietLogger)
}

extension TestNetwork {
  public func readers(workers: Int) -> ReaderPool {
    ReaderPool(program: readerProgram, workers: workers, logger: log.logger)
  }
}
