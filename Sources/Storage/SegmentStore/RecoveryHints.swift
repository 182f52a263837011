import Base

/// Uses hint files at the start, and replaces those that are unusable.
extension Recovery {
  /// Takes the records of a rolled segment from its hint file. Returns false if the file is
  /// missing, damaged or of another segment; then the segment must be read.
  mutating func takeHints(_ candidate: Candidate, _ header: SegmentHeader) -> Bool {
    guard !configuration.verifiesAtOpen || !candidate.file.isLocal,
      let hint = usableHint(candidate, header)
    else { return false }
    let identifier = candidate.identifier
    hint.visit { apply($0, identifier) }
    expectedSequence = hint.nextSequence
    explanation = .none
    report.hintedSegments += 1
    state.segments.append(
      Segment(
        identifier: identifier, file: candidate.file,
        binding: RecordBinding(store: header.store, segmentIdentifier: identifier), header: header,
        sizeBytes: candidate.sizeBytes, nextSequence: hint.nextSequence))
    return true
  }

  /// Returns the hint file if it describes this segment. Reports a damaged one.
  private mutating func usableHint(
    _ candidate: Candidate, _ header: SegmentHeader
  ) -> HintFile? {
    switch files.readHint(candidate.identifier, segmentSizeBytes: candidate.sizeBytes) {
    case nil, .unsupportedVersion: return nil
    case .damaged:
      report.damagedHints.append(candidate.identifier)
      return nil
    case .valid(let hint):
      let describesIt =
        hint.store == header.store && hint.segmentIdentifier == header.segmentIdentifier
        && hint.segmentSizeBytes == candidate.sizeBytes
        && hint.segmentGeneration == header.generation
        && hint.nextSequence >= expectedSequence ?? 1
      return describesIt ? hint : nil
    }
  }

  /// Writes the hint file of a rolled segment that was read and has no damage, unless the same file
  /// exists.
  mutating func renewHints(_ header: SegmentHeader, _ hints: HintBuilder, _ sizeBytes: UInt64) {
    guard hints.isUsable, state.status == .readWrite else { return }
    let hint = HintFile(
      segmentIdentifier: header.segmentIdentifier, store: header.store,
      segmentSizeBytes: sizeBytes, segmentGeneration: header.generation,
      nextSequence: expectedSequence ?? 1, entries: hints.bytes)
    if configuration.verifiesAtOpen {
      switch files.readHint(header.segmentIdentifier, segmentSizeBytes: sizeBytes) {
      case .valid(let found) where found == hint: return
      case nil: break
      default: report.damagedHints.append(header.segmentIdentifier)
      }
    }
    // Without the hint file, the next start reads the segment again. That is no reason to refuse
    // writes.
    do throws(DiskError) {
      try files.writeHint(hint)
      report.rebuiltHints.append(header.segmentIdentifier)
    } catch {
      report.hintError = error
    }
  }
}
