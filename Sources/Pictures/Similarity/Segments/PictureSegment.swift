import Base
import CKernels

/// A part of the search index that is saved as one file: the descriptors and sketches of up to
/// 4,096 pictures (docs/design/site.md#the-index). All pictures of an object are in the same
/// segment. Once it is built, pictures can only be marked as removed.
public struct PictureSegment: Sendable {
  /// The consecutive pictures of one object in a segment of the search index.
  public struct Run: Sendable {
    public let object: ObjectID
    let patient: UInt64
    let place: PictureProperties
    fileprivate let start: UInt16
    fileprivate let count: UInt16
    public fileprivate(set) var isRemoved = false

    public var slots: Range<Int> { Int(start)..<Int(start + count) }
  }

  private struct Slot {
    let frame: UInt32
    let file: UInt16
    let run: UInt16
    /// The number of embeddings before this one.
    let embedding: UInt16?
  }

  public static let capacity = DescriptorSet.Chunk.entryCount

  public private(set) var runs: [Run] = []
  public private(set) var removedPictures = 0
  private var slots: [Slot] = []
  /// The descriptors, in the layout of ``DescriptorSet/Chunk/values``.
  let descriptors: [Int8]
  let sketches: EmbeddingSketches

  /// Builds a segment of the search index, and computes the sketches of its embeddings.
  ///
  /// - Parameter objects: the pictures of each object: at least one for each, and at most
  ///   ``capacity`` in all. The pictures of one object must have the same patient and the same
  ///   ``PictureProperties``.
  public init(_ objects: [[DescriptorSet.Entry]]) {
    var chunk = DescriptorSet.Chunk()
    var embeddings: [Embedding?] = []
    var embedded: UInt16 = 0
    slots.reserveCapacity(Self.capacity)
    for pictures in objects {
      precondition(slots.count + pictures.count <= Self.capacity, "too many pictures for a segment")
      let first = pictures[0]
      runs.append(
        Run(
          object: first.object, patient: first.patient, place: first.place,
          start: UInt16(slots.count), count: UInt16(pictures.count)))
      for var picture in pictures {
        let number = picture.embedding == nil ? nil : exchange(&embedded, with: embedded + 1)
        slots.append(
          Slot(
            frame: picture.frame, file: picture.file, run: UInt16(runs.count - 1), embedding: number
          ))
        embeddings.append(picture.embedding.take())
        chunk.append(picture)
      }
    }
    descriptors = chunk.values
    sketches = EmbeddingSketches(embeddings)
  }

  /// The number of pictures in the segment, including the removed ones.
  public var count: Int { slots.count }

  public mutating func remove(run: Int) {
    if !exchange(&runs[run].isRemoved, with: true) { removedPictures += runs[run].slots.count }
  }

  func run(of slot: Int) -> Run { runs[Int(slots[slot].run)] }

  /// Returns one picture of this part of the search index, with its descriptor and its embedding.
  /// The segment has only sketches, so the caller must supply the embedding.
  ///
  /// - Parameters:
  ///   - slot: the position of the picture in the segment, from 0 to ``count`` - 1.
  ///   - embedding: loads the picture's embedding, or returns nil to leave it out. Its argument is
  ///     the number of earlier pictures in the segment that have an embedding. It is not called for
  ///     a picture without one.
  public func picture(at slot: Int, embedding: (Int) throws -> Embedding?) rethrows
    -> DescriptorSet.Entry
  {
    let own = slots[slot]
    let run = run(of: slot)
    return DescriptorSet.Entry(
      object: run.object, file: own.file, frame: own.frame,
      descriptor: DescriptorSet.Chunk.descriptor(slot, in: descriptors),
      patient: run.patient, place: run.place,
      embedding: try own.embedding.flatMap { try embedding(Int($0)) })
  }

  /// Writes the marks of `sfmedir_block_minima`. Returns false if the scope excludes all pictures.
  func mark(for scope: SearchScope, into marks: inout [UInt8]) -> Bool {
    marks.withUnsafeMutableBufferPointer { marks in
      marks.update(repeating: UInt8(SFMEDIR_PICTURE_EXCLUDED))
      var isAny = false
      for run in runs where !run.isRemoved && scope.admits(run.place, patient: run.patient) {
        let mark =
          scope.isPenalised(run.place) ? SFMEDIR_PICTURE_PENALISED : SFMEDIR_PICTURE_ADMITTED
        marks[run.slots].update(repeating: UInt8(mark))
        isAny = true
      }
      return isAny
    }
  }

  /// This part of the search index, encoded for its file. Read the property before any picture is
  /// removed from the segment.
  public var bytes: [UInt8] {
    var columns = Columns()
    columns.write(runs)
    columns.write(slots)
    columns.write(descriptors)
    sketches.write(to: &columns)
    return columns.bytes
  }

  /// Reads a segment of the search index from its ``bytes``. The caller must have authenticated
  /// them.
  public init(bytes: [UInt8]) throws {
    var columns = Columns(bytes)
    runs = try columns.read()
    slots = try columns.read()
    descriptors = try columns.read()
    sketches = try EmbeddingSketches(from: &columns)
  }
}
