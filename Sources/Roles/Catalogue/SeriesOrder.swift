import Base
import Dicom

/// The files of a series in anatomical order, as the catalogue stores it.
struct SeriesOrder {
  struct File {
    /// The row of the file's object.
    let row: Int64
    /// The number of the file in its object.
    let number: UInt32
    /// The number of frames that searches can find.
    let slices: UInt32
    let place: SlicePlace
    /// Whether the catalogue knows the file's id.
    let isNamed: Bool
  }

  /// Files of one row with consecutive numbers. Most objects are one run.
  private struct Run {
    static let byteCount = 20

    let row: Int64
    let first: UInt32
    var count: UInt32
    let slicesOfEach: UInt32
  }

  private var runs: [Run] = []

  init(_ files: [File]) {
    for file in files {
      if let last = runs.last, last.row == file.row, last.first + last.count == file.number {
        runs[runs.count - 1].count += 1
      } else {
        runs.append(Run(row: file.row, first: file.number, count: 1, slicesOfEach: file.slices))
      }
    }
  }

  init(bytes: [UInt8]) {
    runs = stride(from: 0, to: bytes.count, by: Run.byteCount).map { at in
      Run(
        row: Int64(bitPattern: UInt64(bigEndian: bytes, at: at) ?? 0),
        first: UInt32(bigEndian: bytes, at: at + 8) ?? 0,
        count: UInt32(bigEndian: bytes, at: at + 12) ?? 0,
        slicesOfEach: UInt32(bigEndian: bytes, at: at + 16) ?? 0)
    }
  }

  var bytes: [UInt8] {
    var bytes: [UInt8] = []
    for run in runs {
      bytes.append(bigEndian: UInt64(bitPattern: run.row))
      for value in [run.first, run.count, run.slicesOfEach] { bytes.append(bigEndian: value) }
    }
    return bytes
  }

  /// Returns the number of slices before a file, or nil if the series does not have that file.
  func slices(before number: UInt32, inRow row: Int64) -> UInt64? {
    var sum: UInt64 = 0
    for run in runs {
      let isHere = run.row == row && number >= run.first && number - run.first < run.count
      let files = isHere ? number - run.first : run.count
      sum = sum.addingClamped(UInt64(files) * UInt64(run.slicesOfEach))
      if isHere { return sum }
    }
    return nil
  }
}
