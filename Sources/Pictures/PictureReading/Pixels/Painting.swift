import Base
import Imaging
import Messages
import RPC
import SiteMessages

extension ReaderPool {
  /// Returns a copy of a pseudonymised DICOM, PNG or JPEG file in which each box has one colour
  /// (docs/use/review.md#the-check-of-pixels). Throws ``Unreadable`` if this file cannot be
  /// painted.
  ///
  /// - Parameter caller: the member for whom the job runs; nil for the daemon's own jobs.
  public func paint(_ file: [UInt8], boxes: [ReviewBox], for caller: Identity?) async throws
    -> [UInt8]
  {
    guard ImageFormat.sniffed(from: file) == .dicom else {
      let reading = try await read(file, ReadJob(painting: boxes), for: caller)
      if let failure = reading.failure { throw failure }
      // The reader must not add texts to the file.
      guard let clean = CleanPicture(reading.samples) else { throw Unreadable.crashed }
      return clean.file
    }
    let painting: DicomPainting
    do { painting = try await compute { try DicomPainting(file) } } catch let error as ImageError {
      throw Unreadable.damaged("\(error)")
    }
    let job = ReadJob(
      samplesOf: Array(0..<UInt32(painting.frameCount)), sizeBytes: painting.sampleBytes,
      keepsYBR: true)
    let reading = try await read(file, job, for: caller)
    if let failure = reading.failure { throw failure }
    return try await compute {
      painting.file(with: reading.samples, filling: boxes.map(PaintedArea.init))
    }
  }
}

extension PaintedArea {
  init(_ box: ReviewBox) {
    let region = box.region ?? PictureRegion()
    self.init(
      frame: box.frameNumber == 0 ? nil : Int(box.frameNumber) - 1,
      columns: Int(region.x)..<Int(region.x) + Int(region.width),
      rows: Int(region.y)..<Int(region.y) + Int(region.height),
      frameSize: (Int(box.frameWidth), Int(box.frameHeight)))
  }
}
