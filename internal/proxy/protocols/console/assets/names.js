// The names of topics, partitions and consumers.

// Names go into the paths of requests, so a link must not be able to put ".", ".." or "/" there.
export const namePattern = '(?!\\.\\.?(?:/|$))[\\w.:-]+';

export const isName = (text) => new RegExp(`^${namePattern}$`).test(text);

// baseOf drops the partition: orders:1.dead gives orders.dead.
export const baseOf = (name) => name.replace(/:\d+/, '');

// partitionName takes the field "partition" of a response. That is missing if name already stands for one partition.
export const partitionName = (name, partition) => partition === undefined ? name : baseOf(name).replace(/(?<=.)(\.dead)*$/, (dead) => `:${partition}${dead}`);

export const partitionNames = (name, count) => Array.from({length: count}, (_, i) => partitionName(name, i));

// rowKey identifies a record or a job in a list, which may cover several partitions.
/** @param {{partition?: number, offset: number}} row */
export const rowKey = ({partition, offset}) => partition === undefined ? offset : `${partition}:${offset}`;

export function parseRowKey(key) {
  const [offset, partition] = key.split(':').reverse().map(Number);
  return {partition, offset};
}

// isSum tells whether a listed topic stands for several partitions. Its offsets then name no records.
export const isSum = ({name, partitions}) => partitions > 1 && name === baseOf(name);
