// The names of topics, partitions and consumers.

// Names go into the paths of requests, so a link must not be able to put ".", ".." or "/" there.
export const namePattern = '(?!\\.\\.?(?:/|$))[\\w.:-]+';

export const isName = (text) => new RegExp(`^${namePattern}$`).test(text);

// baseOf drops the partition: orders:1.dead gives orders.dead.
export const baseOf = (name) => name.replace(/:\d+/, '');

export const partitionNames = (name, count) => Array.from({length: count}, (_, i) => baseOf(name).replace(/(?<=.)(\.dead)*$/, (dead) => `:${i}${dead}`));

// isSum tells whether a listed topic stands for several partitions. Its offsets then name no records.
export const isSum = ({name, partitions}) => partitions > 1 && name === baseOf(name);

// viewOf returns the URL of the current view for another topic.
export const viewOf = (topic) => location.hash.replace(/topics\/[^/?]+/, `topics/${topic}`);
